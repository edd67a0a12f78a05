apiVersion: v2
name: stolon
description: A highly available PostgreSQL cluster, managed by stolon
type: application
version: 0.19.0-dev
appVersion: v0.19.0-dev
keywords: [postgresql, high-availability]
