apiVersion: v2
name: stolon
description: A highly available PostgreSQL cluster, managed by stolon
type: application
version: 1.0.0-rc.1
appVersion: v1.0.0-rc.1
keywords: [postgresql, high-availability]
