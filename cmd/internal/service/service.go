// Package service lets a daemon run under the service manager of Windows, which sends no signals,
// and ends a program that does not answer it.
package service

import "context"

// Daemon runs until ctx is done or it ends by itself, and returns the exit status.
type Daemon func(ctx context.Context) (status int)
