FROM python:3.15-slim
WORKDIR /work
COPY check.py /checks/
