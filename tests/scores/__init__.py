"""The scores of evaluations, data files, and the Python package."""
