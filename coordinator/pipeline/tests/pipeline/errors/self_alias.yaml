name: ci
steps: &all
  - name: a
    needs: *all
