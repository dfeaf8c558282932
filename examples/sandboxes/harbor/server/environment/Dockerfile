FROM python:3.15-slim
RUN mkdir -p /srv/site && echo hello >/srv/site/index.html
