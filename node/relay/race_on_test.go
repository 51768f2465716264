//go:build race

package relay

// raceEnabled is true in a build with the race detector.
const raceEnabled = true
