# For the cluster "main": consul acl policy create -name stolon-sentinel -rules @stolon-sentinel.hcl
key_prefix "stolon/cluster/main/" { policy = "read" }
key_prefix "stolon/cluster/main/clusterdata" { policy = "write" }
key_prefix "stolon/cluster/main/ext/" { policy = "write" }
key_prefix "stolon/cluster/main/sentinels/info/" { policy = "write" }
key_prefix "stolon/cluster/main/sentinel-leader" { policy = "write" }
session_prefix "" { policy = "write" }
