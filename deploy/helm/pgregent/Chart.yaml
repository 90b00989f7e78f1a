apiVersion: v2
name: pgregent
description: PostgreSQL with automatic failover, managed by pgregent
type: application
version: 0.7.0
appVersion: 0.7.0
kubeVersion: ">=1.27.0-0"
