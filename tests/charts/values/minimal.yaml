# Only what is required.
image: {repository: registry.example.com/longshore}
broker: {url: "amqp://user:pass@rabbitmq:5672"}
auth: {token: the-token}
