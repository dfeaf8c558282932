"""Newer versions of Docker and RabbitMQ than this machine has."""
