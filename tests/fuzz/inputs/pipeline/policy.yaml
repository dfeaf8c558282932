pools:
  "*": {tenants: [red], networks: [allow], images: ["python:*"], sudo: true}
