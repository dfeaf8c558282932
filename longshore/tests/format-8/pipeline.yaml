name: guards
steps:
  - name: ask
    image: longshore-test/busybox:latest
    network: {allow: [example.org]}
    resources: {disk: 64MiB, pids: 8}
    run: wget -q http://other.test/ || (for i in $(seq 9); do sleep 9 & done) || true
  - name: each
    image: longshore-test/${{ row.image }}
    for_each: images.jsonl
    cache: true
    run: "true"
