#!/bin/bash
python -m http.server 8000 --directory /srv/site >/dev/null 2>&1 &
until (: </dev/tcp/127.0.0.1/8000) 2>/dev/null; do sleep 0.2; done
