name: p
defaults: {image: debian}
steps:
  - {name: unit-test, run: x}
  - {name: each, matrix: {n: [1, 2]}, run: x}
  - name: hyphen
    run: echo ${{ steps.unit-test.count }}
  - name: which
    run: echo ${{ steps.each.count }}
  - name: early
    workdir: /${{ steps.hyphen.dir }}
    run: x
  - name: filter
    run: echo ${{ steps.hyphen.x | indent }}
  - name: method
    run: echo ${{ steps.hyphen.x.upper() }}
  - name: computed
    run: echo ${{ steps["hy" ~ "phen"].x }}
  - name: secret
    run: echo ${{ secrets.TOKEN }}
