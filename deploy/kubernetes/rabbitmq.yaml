# A RabbitMQ for one fleet, for RabbitMQ's cluster operator (docs/guides/kubernetes.md). The operator writes the address
# and the password into the Secret `rabbitmq-default-user`, under the key `connection_string`.
apiVersion: rabbitmq.com/v1beta1
kind: RabbitmqCluster
metadata:
  name: rabbitmq
spec:
  # One is enough to start with: running steps go on while the broker restarts.
  replicas: 1
  persistence:
    storage: 10Gi
  # The operator derives RabbitMQ's memory alarm from the limit, so the request must be as high.
  resources:
    requests: {cpu: 500m, memory: 2Gi}
    limits: {memory: 2Gi}
