FROM python:3.11-slim
RUN mkdir -p /srv/site && echo hello >/srv/site/index.html
