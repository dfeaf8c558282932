# Lets this namespace have pods of the workers' priority class, in a cluster that limits it (docs/guides/kubernetes.md).
apiVersion: v1
kind: ResourceQuota
metadata:
  name: longshore-workers
spec:
  hard: {pods: "10000"}
  scopeSelector:
    matchExpressions:
      - {scopeName: PriorityClass, operator: In, values: [system-node-critical]}
