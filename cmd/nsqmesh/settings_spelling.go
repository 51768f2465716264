package main

import (
	"cmp"
	"fmt"
	"os"
	"path/filepath"
)

// NSQ reads a config key only in lower case and with underscores, and silently ignores other
// spellings. They count here, so the same file may mean something else than it did to nsqd.

// spellingWarnings names each key that is in force although NSQ ignores it.
func (s *settings) spellingWarnings() (warnings []string) {
	for _, name := range sortedKeys(s.ignoredKeys) {
		key := s.ignoredKeys[name]
		text := fmt.Sprintf("key %s in the config file counts here, but NSQ ignores that spelling: "+
			"write %s to confirm the value, or remove the key to do as NSQ did", key, usualKey(key))
		if name == "data-path" {
			text += "; an nsqd with this file keeps its messages in its working directory"
		}
		warnings = append(warnings, text)
	}
	return warnings
}

// checkDataStays fails if a key that nsqd ignored would make a node leave nsqd's messages behind.
// A node that has run in the named directory before goes on there.
func (s *settings) checkDataStays() error {
	key, ignored := s.ignoredKeys["data-path"]
	if !ignored {
		return nil
	}
	named := cmp.Or(s.opts.DataPath, ".")
	old, exists := statFile("nsqd.dat")
	inNamed, _ := statFile(filepath.Join(named, "nsqd.dat"))
	_, hasRun := statFile(filepath.Join(named, "nsqmesh.id"))
	if !exists || hasRun || os.SameFile(old, inNamed) {
		return nil
	}
	here, _ := filepath.Abs(".")
	return fmt.Errorf("nsqd ignores the key %s, and has its data in the working directory %s: "+
		"remove the key to go on with that data, or write %s to use %s without it", key, here, usualKey(key), named)
}

func statFile(path string) (info os.FileInfo, exists bool) {
	info, err := os.Stat(path)
	return info, err == nil
}
