FROM python:3.11-slim
WORKDIR /work
COPY check.py /checks/
