"""Helps with files, tasks, retries and WAL names, and knows nothing of clusters.

Each module is an entry point. Write files through `atomic_files.py`.
"""
