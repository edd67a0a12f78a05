# For the cluster "main": consul acl policy create -name stolon-monitor -rules @stolon-monitor.hcl
key_prefix "stolon/cluster/main/" { policy = "read" }
