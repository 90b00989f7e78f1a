"""Connects a second site with its upstream, during `pgregent install`.

`link.py` is the entry point. The upstream is a first site with agents (`first_site.py`), or a plain
server (`plain_server.py`). `upstream.py` asks either over SQL, and `documents.py` computes the
dynamic configurations without I/O.

`init` does not read the upstream, because it contacts no host, and its folders may be installed
weeks later.
"""
