# For the cluster "main": consul acl policy create -name stolonctl -rules @stolonctl.hcl
key_prefix "stolon/cluster/main/" { policy = "read" }
key_prefix "stolon/cluster/main/clusterdata" { policy = "write" }
key_prefix "stolon/cluster/main/ext/" { policy = "write" }
session_prefix "" { policy = "write" }
