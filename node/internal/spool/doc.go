// Package spool is the disk queue: messages that memory does not hold wait in files, in the format of a stock nsqd. It is the only
// package that knows go-diskqueue.
//
// That format has no room for due times. So a channel's deferred messages wait in delay files beside its
// queue, and those that are in a queue have their times in a due file.
//
// # Files
//
//	queue, options  opening a Queue, appending, syncing, and closing idle files
//	unreadable      files that cannot be opened, and trying them again
//	read, browse    taking messages out, and reading them without that
//	lend            taking messages out that stay in the files until they are copied
//	files, usage    data files and the meta file, and their size
//	load, sync      recovery after a crash, and after a failed sync
//	engine, large   reading through go-diskqueue, and past it for large records
//	sectors         finding the next record behind a bad sector
//	due, duecount   the due file, and counting the messages that are not due
//	delays          a channel's deferred messages, and the timer that moves them to its queue
//	delaystore      their directory: filling, sorting and merging delay files
//	delayfile       the format of one such file
//	delayindex      checking and rebuilding its index
//	selection       reading and removing chosen deferred messages
//	join            making delay files a part of the queue at a stop, for a stock nsqd, and back
//	replace         repairing, reading and replacing the queues of a stopped node
package spool
