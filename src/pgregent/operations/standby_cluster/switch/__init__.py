"""The planned switch from a cluster, the old site, to its standby cluster, the new site.

`procedure.py` is the entry point. It repeats one loop: `survey.py` reads what both sites have
recorded, `decisions/steps.py` derives the next step, and the step is one compare-and-swap of one
site's dynamic configuration. The command keeps no state, so repeating it continues the switch.

The new site's configuration alone decides the outcome. The same write either requests the promotion
or marks the switch as cancelled, and the old site is reopened only after that mark.

Rejected: an agent that drives the switch. It would need the other site's addresses and trust in its
own files, and the operator could not stop it at a prompt.
"""
