# For the cluster "main": consul acl policy create -name stolon-keeper -rules @stolon-keeper.hcl
key_prefix "stolon/cluster/main/" { policy = "read" }
key_prefix "stolon/cluster/main/keepers/info/" { policy = "write" }
key_prefix "stolon/cluster/main/ext/blocked/keeper/" { policy = "write" }
key_prefix "stolon/cluster/main/ext/suspicions/" { policy = "write" }
key_prefix "stolon/cluster/main/ext/timelines/" { policy = "write" }
key_prefix "stolon/cluster/main/ext/duplicates/" { policy = "write" }
key_prefix "stolon/cluster/main/ext/requests/switchover" { policy = "write" }
session_prefix "" { policy = "write" }
