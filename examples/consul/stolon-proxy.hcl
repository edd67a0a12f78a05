# For the cluster "main": consul acl policy create -name stolon-proxy -rules @stolon-proxy.hcl
key_prefix "stolon/cluster/main/clusterdata" { policy = "read" }
key_prefix "stolon/cluster/main/keepers/info/" { policy = "read" }
key_prefix "stolon/cluster/main/ext/switchover/state" { policy = "read" }
key_prefix "stolon/cluster/main/ext/requests/test-connections" { policy = "read" }
key_prefix "stolon/cluster/main/proxies/info/" { policy = "write" }
key_prefix "stolon/cluster/main/ext/withdrawn/" { policy = "write" }
key_prefix "stolon/cluster/main/ext/blocked/proxy/" { policy = "write" }
key_prefix "stolon/cluster/main/ext/suspicions/" { policy = "write" }
session_prefix "" { policy = "write" }
