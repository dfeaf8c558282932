"""Docker inside steps, pushes, compose files and `longshore docker`, compared with an Engine."""
