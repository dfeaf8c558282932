```yaml
name: ci
```
