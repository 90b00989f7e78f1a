"""Serves the requests that are signed with the cluster's key.

The entry point is `route.signed_route`, which the features' packages use too.
"""
