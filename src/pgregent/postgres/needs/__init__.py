"""The inventory of what a host needs for a server's data, such as libraries and locales.

`read` makes it from a running server and from `settings`. `lacks` compares it with a running
server, with a trial server of other programs, or with `this_host`, where no server runs yet.
`doctor`, upgrades, conversions, second sites and the check of an image all use it.
"""
