"""Installs a cluster on hosts, for `pgregent init` and `pgregent install`.

`cluster_file.py` reads cluster.yml, and `steps.py` lists what an installation does.
`second_site.py` derives a standby cluster's directory from its upstream.
"""
