// Package intents creates, deletes, pauses and empties topics and channels in the whole mesh.
//
//	intents.go, scope.go, lookup.go   record a change, and notify the other nodes (neighbours.go)
//	catalog.go                        commits it first, if there is a catalog group
//	apply.go                          applies it to the queues of this node
//	doomed.go                         holds new messages back until a delete is applied
//	late.go                           saves the messages that are newer than a late delete
//	start.go                          gets back the changes that this node had not saved
//	channels.go, missing.go           create the queues that other nodes have
//	share.go                          makes a subscription wait until the other nodes have its channel
//	late_channels.go                  keeps messages for the channels of which this node cannot know
//	provisional.go                    settles the channels that a restarted node has made from its cache
//	replicated.go                     takes a new channel to the nodes with its replicas
//	transfers.go                      orders deletes and the messages that travel between nodes
//	sparing.go                        decides how far a delete without a scope may go
//	local_deletes.go                  deletes a channel on this node alone, and creates it again
//	ephemeral.go                      ends the pause of an ephemeral queue that is gone
//	empty.go, dropcounts.go           empty a queue, and count what a change has dropped
//	idle_topics.go, idle_channels.go  delete the queues that nobody uses
//
// # How a node decides that a queue is deleted
//
// A name can be deleted and used again, and a node can learn of the two in either order. So each queue
// and each delete has a stamp, a Lamport timestamp, and a delete covers only what is older than itself.
// A stamp that is too old loses messages, and one that is too new brings a deleted queue back.
//
// These rules say what a delete covers:
//
//	rule                                                            place
//	A queue dies if it is older than the delete of its own name.    Applier.pending
//	  A topic takes all its channels along.
//	Lookups ignore a registration that is older than that delete,   registry: topicState.listing
//	  or than its topic's.
//	A replicated or moving log stores the counters of its stamps,   durable/deletes.go
//	  which are compared whenever it comes into use.
//	A delete spares a replicated log that is newer than itself,     durable: Topic.LeaveNewer
//	  even if its leader's own queue is older.
//	A local journal has no stamps, and gets them when a log moves.  move: Copy.Rest
//	A delete on one node has no stamp. The channel returns with     local_deletes.go
//	  the next message while another node has it.
//
// These say which stamp a queue or a delete gets:
//
//	A delete is newer than the queues of all nodes that answer.     Intents.catchUp
//	A queue that a publish, a SUB, a create or a failover makes     registry: newStamp
//	  is newer than all that its node knows.
//	A copy inherits the stamp of its original.                      ChannelKeeper.beginCopy
//	If that has not arrived, the stamp is guessed: just newer than  registry: stampOfCopy
//	  all deletes that its node has seen, also before a restart.
//	Messages that move create their queues as such copies.          ChannelKeeper.OpenForMove
//	A first join makes all queues newer than the mesh's deletes.    registry/join.go
//	The catalog raises stamps into the order of its log.            registry: applyCommand
//
// These keep a late delete from removing messages that were published after it:
//
//	A delete is on disk before a new queue of that name opens.      registry: PersistDeletes
//	Each node saves the deletes that another may have missed.       registry/intents_kept.go
//	That includes a drained permanent node, for 72 hours.           registry: isPermanentNodeAway
//	A committed delete is gossiped too, for catalogs that lag.      registry/intents_echo.go
//	A starting node takes no message before it has looked for them. server: firstSync
//	That includes its own, if it had not saved them.                Intents.Advertise
//	New messages wait for a delete that their node is told of.      DoomedQueues
//	A node gives another its deletes before it sends messages.      Intents.ShareDeletes
//	What a queue has still taken becomes dead letters.              LateDeletes, durable/late.go
//
// And these say how long a delete lasts:
//
//	For 45 s, consumers and other nodes do not bring a topic back.  registry: StillDeleted
//	It is forgotten an hour after all nodes have been present,      registry: forgetDeletes
//	  unless a node still has the deleted queue, and after 72 hours
//	  at the latest. A node, and the catalog, keep at most 100,000.
//	The echo of a committed delete ends when all catalogs have      Intents.notifyOfDelete
//	  it, and after a minute at the latest.
//
// The record of a topic's home belongs to its name, and outlives every delete.
package intents
