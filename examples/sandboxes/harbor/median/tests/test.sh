#!/bin/bash
cd /app || exit
python -c 'from stats import median; assert (median([3, 1, 2]), median([4, 1, 2, 3])) == (2, 2.5)'
echo $(($? == 0)) >/logs/verifier/reward.txt
