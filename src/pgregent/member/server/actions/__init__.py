"""Has the methods of `server.LocalServer`, in one class for each job.

Begin with `lifecycle.py`. The other classes build on it, and do not call each other.
"""
