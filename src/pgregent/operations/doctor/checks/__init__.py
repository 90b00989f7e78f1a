"""The checks of `pgregent doctor`: pure functions that take a `Cluster` and yield findings.

`report.run_checks` calls every function of these modules whose name begins with `check_`. To
compare members, write such a function in the module of its subject, and add its kind to
member/health/finding_kinds.py. A new module also needs an entry in `report.SUBJECTS`.
An unsafe value of a parameter needs only a row in `maintenance.UNSAFE`.

A check must cope with the previous release's answers, which lack the new keys of the status and of
`ServerFacts.settings`. Any exception in a check is reported as a bug in pgregent.
"""
