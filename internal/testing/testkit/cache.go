package testkit

import "flag"

// DisableResultCache keeps go test from caching the results of this package, whichever of its tests
// run. Call it in TestMain if a test builds a program, or has another process read the project's files.
//
// The cache knows only the test binary's imports, and the files of its own module that it has opened.
// It would therefore repeat a pass after such a program had broken. go test learns of those files
// from a log, and caches nothing if that log is missing.
func DisableResultCache() {
	flag.Parse()
	if err := flag.Set("test.testlogfile", ""); err != nil {
		panic(err)
	}
}
