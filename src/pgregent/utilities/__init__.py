"""Helps with files, tasks and retries, and knows nothing of clusters.

Each module is an entry point. Write files through `atomic_files.py`.
"""
