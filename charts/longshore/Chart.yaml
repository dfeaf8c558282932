apiVersion: v2
name: longshore
description: A distributed job-queue worker fleet that runs pipeline steps in containers
type: application
version: 0.5.0
appVersion: "0.5.0"
keywords: [ci, queue, rabbitmq, docker]
