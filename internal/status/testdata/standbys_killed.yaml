cluster: "prod"
time: "2026-12-24T03:00:00Z"
condition: "down"
summary: "Clients of keeper0 can read, but every write waits."
outage: "commitsWait"
master: "keeper0"
keepers:
  - uid: "keeper0"
    role: "master"
    state: "running"
    timeline: 3
    lastSeenSeconds: 4.2
    postgresql: "17.2"
    address: "10.0.0.1:5432"
    priority: 100
  - uid: "keeper1"
    role: "standby"
    state: "silent"
    sync: "sync"
    timeline: 3
    lastSeenSeconds: 12
    postgresql: "17.2"
    address: "10.0.0.2:5432"
    priority: 100
    applicationName: "stolon_db1"
  - uid: "keeper2"
    role: "standby"
    state: "silent"
    sync: "potential"
    timeline: 3
    lastSeenSeconds: 9
    postgresql: "17.2"
    address: "10.0.0.3:5432"
    priority: 100
    applicationName: "stolon_db2"
sentinels:
  - uid: "db1-5a1c07de"
    state: "leading"
  - uid: "db2-97f3ab21"
    state: "standing by"
    lastSeenSeconds: 1
proxies:
  - uid: "db1-0c2e9b1f"
    state: "forwarding"
    generation: 4
    clients: 41
    waitingClients: 0
    lastSeenSeconds: 0.9
  - uid: "db2-d81b6a33"
    state: "forwarding"
    generation: 4
    clients: 38
    waitingClients: 0
    lastSeenSeconds: 0.9
failover:
  impossible: true
  reason: "only a standby that is in sync holds every acknowledged commit, and keeper1 can't be elected: unhealthy"
  lossBytes: 0
  synchronous: true
  text: "No keeper can take over from the master. Only a standby that is in sync holds every acknowledged commit, and keeper1 can't be elected: unhealthy."
problems:
  - severity: "critical"
    code: "writes-blocked"
    text: "writes wait for a synchronous standby: keeper1 is silent (last seen 12s ago)."
    remedy:
      - description: "start that keeper, or another one"
      - description: "accept writes without a standby, at the risk of losing commits"
        command: "stolonctl update --patch '{\"minSynchronousStandbys\": 0}'"
        lastResort: true
  - severity: "warning"
    code: "keeper-down"
    text: "Keeper keeper1 is silent (last seen 12s ago)."
    remedy:
      - description: "check whether that keeper is running and can reach the store; its log is on 10.0.0.2"
      - description: "remove it, if it is permanently lost"
        command: "stolonctl removekeeper keeper1"
  - severity: "warning"
    code: "keeper-down"
    text: "Keeper keeper2 is silent (last seen 9s ago)."
    remedy:
      - description: "check whether that keeper is running and can reach the store; its log is on 10.0.0.3"
      - description: "remove it, if it is permanently lost"
        command: "stolonctl removekeeper keeper2"
verdicts: "current"
