"""The manual as a part of the package.

`files` has symbolic links to the repository's `docs` and to the files that it refers to, and each
build copies what they point to. A text refers to a section as `docs/PAGE.md#ANCHOR`, and
`references.py` turns that into an address. `python -m pgregent.common.manual NAME` prints what an
agent serves at /manual/NAME. `markdown.py` reads a page, for agents and for `make docs`.

Rejected: rendering in the agent, which would keep the library in memory and delay the loop, and
rendering in the build, after which an editable installation would serve outdated pages.
"""
