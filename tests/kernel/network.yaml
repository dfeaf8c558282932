# A program without proxy settings reaches the coordinator on the guest's loopback, which the worker allows.
name: network
steps:
  - name: allow
    image: busybox:latest
    network: {allow: [guest]}
    run: |
      env -i wget -qO- http://guest:7420/readyz
      ! env -i wget -qO- http://guest:7421/readyz
  - {name: none, from: allow, run: 'test -z "$(ip route)"'}
