// This folder has no Go code. The file keeps it out of the main module, and node_modules out of ./...
module github.com/nsqmesh/nsqmesh/httpapi/clients

go 1.27.0
