name: retry
defaults:
  image: alpine
  retry: {max: 11, on: [75]}
steps:
  - {name: a, run: "true", retry: often}
  - {name: b, run: "true", retry: {max: 2, on: [0, oom, 256], backoff: 10}}
  - {name: c, run: "true", retry: {on: [failed], wait: 10s}}
  - {name: e, run: "true", output_max: 1000}
  - {name: f, run: "true", output_max: 1KiB}
  - {name: d, run: "true", retry: {max: 2, backoff: 2h}}
