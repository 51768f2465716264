// A module of its own, so that chromedp is no dependency of nsqmesh.
module github.com/nsqmesh/nsqmesh/internal/testing/browser

go 1.27.0

require (
	github.com/chromedp/cdproto v0.162.8
	github.com/chromedp/chromedp v0.25.0
	github.com/nsqio/go-nsq v1.2.0
	github.com/nsqmesh/nsqmesh v0.0.0
)

require (
	github.com/go-json-experiment/json v0.0.0-20260213210345-44df1a37e875 // indirect
	github.com/golang/snappy v1.0.0 // indirect
	golang.org/x/sync v0.25.0 // indirect
)

replace github.com/nsqmesh/nsqmesh => ../../..
