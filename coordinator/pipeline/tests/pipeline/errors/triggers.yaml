name: triggers
on:
  push: {branches: ["[main"], tags: []}
  schedule:
    - cron: 0 3 * *
    - {cron: 61 3 * * *}
    - {cron: 0 3 * * *, timezone: Berlin}
    - {cron: 0 0 31 2 *}
steps:
  - name: greet
    image: busybox
    run: echo "${{ event.title }}" ${{ event.nam }}
