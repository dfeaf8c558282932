#!/bin/bash
exec 3<>/dev/tcp/127.0.0.1/8000 && printf 'GET / HTTP/1.0\r\n\r\n' >&3 && grep -qx hello <&3
echo $(($? == 0)) >/logs/verifier/reward.txt
