"""Compares the image in which it runs with the running members, before any of them gets it.

Begin with `check.py`. It makes a `survey` of the cluster's needs through a `tunnel`, a `trial` of
them on an empty server of this image, and leaves the judgment to `obstacles.py`.

Asking the agents was rejected, because they run the old release, which may not know a question. A
login over the network would need the superuser's password and certificate, which this very change
may replace.
"""
