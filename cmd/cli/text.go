package cli

import "github.com/nsqmesh/nsqmesh/node/plaintext"

// TextStart is plaintext.Start under its released name.
func TextStart(head []byte) (skip int, err error) { return plaintext.Start(head) }
