package backup

import (
	"context"
	"errors"
	"fmt"
	"net/url"
	"sync"
	"time"
)

// Confirm tells the nodes that a backup which Take has returned is safely stored, so that they report its age. A partial one counts as failed.
func Confirm(ctx context.Context, c Client, taken *Summary) error {
	if len(taken.Gaps) > 0 {
		ReportFailure(ctx, Mesh{Client: c, Addresses: taken.addresses}, errors.New("only a part was saved: "+taken.Gaps[0]))
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, surveyTimeout)
	defer cancel()
	query := url.Values{"age": {max(time.Since(taken.Began).Round(time.Millisecond), 0).String()}}
	failed := make([]error, len(taken.addresses))
	var calls sync.WaitGroup
	for i, address := range taken.addresses {
		calls.Go(func() {
			err := c.Post(ctx, address, "/backup/done", query, nil, nil)
			if err != nil {
				failed[i] = fmt.Errorf("%s has not recorded the time of the backup: %w", address, err)
			}
		})
	}
	calls.Wait()
	return errors.Join(failed...)
}

// ReportFailure leaves an event in the mesh that says why a backup has failed, if some node answers. It does so also if ctx is done.
func ReportFailure(ctx context.Context, m Mesh, why error) {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), reportTimeout)
	defer cancel()
	query := url.Values{"error": {fmt.Sprintf("%.300s", why)}}
	var calls sync.WaitGroup
	for _, address := range m.Addresses {
		calls.Go(func() { _ = m.Client.Post(ctx, address, "/backup/done", query, nil, nil) })
	}
	calls.Wait()
}

const reportTimeout = 3 * time.Second
