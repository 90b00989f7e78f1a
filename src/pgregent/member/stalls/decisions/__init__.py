"""The pure part: `detector` finds stalls, `record` keeps one agent's, `evidence` combines those of
all agents, `advice` derives a timeout, and `absences` says how long a replaced primary was gone."""
