"""The one way in which commands and agents ask an agent. Begin with `client.Client`.

It speaks HTTP/1.0 itself, because importing aiohttp would slow the start of every command.
"""
