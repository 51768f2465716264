package sim

import (
	"encoding/json"
	"fmt"
	"maps"
	"strings"
	"time"

	"github.com/nsqmesh/nsqmesh/httpapi/api"
	"github.com/nsqmesh/nsqmesh/internal/seeded"
	"github.com/nsqmesh/nsqmesh/internal/testing/model"
	"github.com/nsqmesh/nsqmesh/node/policy"
)

// verb is a kind of step.
type verb struct {
	take func(*world, Step)
	args string // name=FORM, see fits; all are optional
}

const (
	meshArgs = "nodes=N zones=N mem-queue-size=N memory-limit=N raft-bootstrap-expect=N replica-grace=D stop-grace=D users=yes keys=N retries=N " +
		"jobs=N seed=N disk-scale=N disk-size=N batch=N sync=D delay=D lag=D finish=relayed reconnect=at-once non-voters=N " +
		"durability=memory"
	queueArgs   = "node=N topic=S channel=S " // without a channel the step is about the topic
	crashArgs   = "crash=N how=kill|power-cut skip=N down=D"
	consumeArgs = "id=N ready=N work=D answer=finish|requeue|ignore|touch|reject|postpone|late|keep every=N delay=D until=subscribed"
	publishArgs = "node=N topic=S count=N size=N defer=D by=client|tcp|tcp-batch|tcp-pipeline|tcp-burst|http|http-lines|http-batch "
)

// verbs is the language of scripts. A step returns when its calls are answered, unless it says otherwise.
var verbs = map[string]verb{
	"mesh":      {(*world).formMesh, meshArgs},
	"configure": {func(*world, Step) {}, policyArgs()}, // a policy in a node's config file, from its first start on
	"wait":      {func(_ *world, s Step) { time.Sleep(s.duration("for", model.Settle)) }, "for=D"},

	"publish": {(*world).publishNow, publishArgs + overlapArg},
	"traffic": {(*world).startTraffic, publishArgs + "every=D"},
	"hum":     {(*world).hum, "node=N every=D"},
	"repeat":  {(*world).repeat, "node=N"},
	"cancel":  {(*world).cancel, "node=N topic=S count=N by=http|tcp|interrupt"},
	"find":    {(*world).find, "node=N topic=S count=N every=D"},
	"race":    {(*world).race, "node=N also=N topic=S after=D"},
	"fill":    {(*world).fill, "node=N topic=S bytes=N"},
	"consume": {(*world).consume, queueArgs + consumeArgs + workerArgs + pollArgs},
	"follow":  {(*world).follow, "topic=S channel=S id=N ready=N work=D fail-every=N"},
	"close":   {(*world).closeConsumer, "id=N how=politely|abruptly|by-operator"},

	"create":    {(*world).create, queueArgs + "port=nsqd|lookupd scope=local" + overlapArg},
	"delete":    {(*world).delete, queueArgs + "port=nsqd|lookupd scope=mesh|local|none" + overlapArg},
	"pause":     {(*world).pause, queueArgs + overlapArg},
	"unpause":   {(*world).pause, queueArgs + overlapArg},
	"empty":     {(*world).empty, queueArgs + overlapArg},
	"policy":    {(*world).setPolicy, policyArgs() + " by=set|change " + crashArgs + overlapArg},
	"schedule":  {(*world).setSchedule, scheduleArgs},
	"no-policy": {(*world).deletePolicy, "node=N topic=S"},
	"requeue":   {(*world).requeueInFlight, queueArgs + overlapArg},
	"move":      {(*world).move, queueArgs + "which=waiting|in-flight"},
	"drop":      {(*world).drop, queueArgs},
	"return":    {(*world).sendBack, queueArgs},
	"replay":    {(*world).replay, queueArgs + "from=S"},
	"look":      {(*world).look, "node=N"},
	"backup":    {(*world).backUp, backupArgs},

	"interrupt":     {(*world).interrupt, "node=N topic=S by=cancel|field|drop"},
	"drop-by-id":    {(*world).dropByID, choiceArgs},
	"move-by-id":    {(*world).moveByID, choiceArgs + "to=S"},
	"release-by-id": {(*world).releaseByID, choiceArgs},

	"channel-policy":  {(*world).setChannelPolicy, policyArgs() + " channel=S"},
	"change-settings": {(*world).changeSettings, "node=N every=D"},
	"group-off":       {(*world).turnGroupOff, "node=N"},

	"stop":   {(*world).stop, "node=N how=cleanly|kill|power-cut at=write|sync|synced|name|any|message skip=N within=D kill-after=D"},
	"start":  {(*world).start, "node=N disk=full"},
	"lose":   {(*world).lose, "node=N how=cleanly|kill|power-cut|wipe|damage damage=bit|zeros|unreadable aim=needed|any for=D"},
	"rot":    {(*world).rot, "node=N damage=bit|zeros|unreadable"},
	"forget": {(*world).forget, ""},
	"join":   {(*world).join, ""},
	"drain":  {(*world).drain, "node=N wait=D timeout=D then=leave|return|cancel|go-on " + crashArgs},
	"leader": {(*world).moveLeader, "node=N"},
	"cut":    {(*world).cut, "node=N also=N from=N way=both|out"},
	"links":  {(*world).degradeLinks, "delay=D loss=N bytes-per-second=N"},
	"disk":   {(*world).breakDisk, "node=N fault=short|low|full|reads|writes|syncs|flaky|slow|stall|names"},
	"clock":  {(*world).setClock, "node=N ahead=D"},
	"spoil":  {(*world).spoil, "node=N file=S"},
	"heal":   {(*world).heal, ""},

	"renew":   {(*world).renew, renewArgs},
	"discard": {(*world).discard, "node=N"},

	"cancel-drain": {(*world).cancelDrain, overlapArg},
	"drain-again":  {(*world).drainAgain, overlapArg},

	"join-tried": {(*world).joinTried, "topic=S channel=S"},

	"pile-up":   {(*world).pileUp, "node=N topic=S count=N size=N bytes=N by=tcp-batch|http-batch"},
	"crowd-out": {(*world).crowdOut, "node=N"},

	"shrink-disks": {(*world).shrinkDisks, "room=N except=N"},
	"sector":       {(*world).badSector, "node=N file=S for=D"},
	"silence":      {(*world).silence, "node=N"},

	"throttle":       {(*world).throttle, "node=N sync=D"},
	"await-progress": {(*world).awaitProgress, "topic=S channel=S"},

	"sidecars": {(*world).passSidecars, sidecarArgs},
	"end-pod":  {(*world).endPod, podArgs},

	"restore":      {(*world).restore, ""},
	"recover":      {(*world).recover, ""},
	"await-whole":  {(*world).awaitWhole, ""},
	"await-crash":  {(*world).awaitCrash, "crash=N how=kill|power-cut skip=N within=D"},
	"await-drain":  {(*world).awaitDrain, ""},
	"await-due":    {(*world).awaitDue, "topic=S channel=S"},
	"await-empty":  {(*world).awaitEmpty, "topic=S channel=S"},
	"await-served": {(*world).awaitServed, ""},
	"probe":        {(*world).probe, ""},
	"consume-all":  {(*world).consumeAll, ""},
}

func policyArgs() string {
	args := "node=N topic=S"
	for _, s := range policy.Settings() {
		args += " " + s.Name + "=S"
	}
	return args
}

// deadTopic gets dead letters and moved messages. Other topics for them end in this name.
const deadTopic = "dead"

// publishNow publishes count messages, in one batch or one after the other. It gives up if the calls take long.
func (w *world) publishNow(s Step) {
	by, calls, each, delay := s.text("by", "tcp"), s.number("count", 1), 1, s.duration("defer", 0)
	if strings.Contains(by, "-") {
		calls, each, delay = 1, max(1, calls), 0
	}
	every := s.duration("every", 0)
	for end := time.Now().Add(model.Settle + time.Duration(calls)*every); calls > 0 && time.Now().Before(end); calls-- {
		w.publish(s.node(), s.topic(), by, each, s.number("size", 0), delay)
		time.Sleep(every)
	}
}

// startTraffic publishes in the background, so that the following steps meet calls that are under way.
func (w *world) startTraffic(s Step) { w.traffic.Go(func() { w.publishNow(s) }) }

// consume starts a consumer in the background, in place of the one that had its id. With
// until=subscribed, the next step follows the answer to its SUB.
func (w *world) consume(s Step) {
	w.closeConsumer(s)
	c := w.startConsumer(s)
	w.consumers[s.number("id", 1)] = c
	if s.text("until", "") == "" {
		time.Sleep(10 * time.Millisecond)
		return
	}
	for end := time.Now().Add(time.Second); !c.subscribed.Load() && time.Now().Before(end); {
		time.Sleep(time.Millisecond)
	}
}

func (w *world) closeConsumer(s Step) {
	id, how := s.number("id", 1), s.text("how", "abruptly")
	c := w.consumers[id]
	if c == nil {
		return
	}
	if how == "by-operator" {
		var ended func()
		w.tell(func(m *model.Model) { ended = m.Evict(c.Consumer) })
		defer w.tell(func(*model.Model) { ended() })
		w.call(c.Node, nsqdPort, "POST /client/disconnect", "", "address", c.address.Load().(string))
	}
	c.close(how == "politely")
	delete(w.consumers, id)
}

// about returns the route of an action on the step's channel or, without one, on its topic.
func about(s Step, action string) string {
	if s.channel() == "" {
		return "POST /topic/" + action
	}
	return "POST /channel/" + action
}

// post makes a call about the step's topic and channel.
func (w *world) post(node int, s Step, route string, args ...string) answer {
	port := nsqdPort
	if s.text("port", "") == "lookupd" {
		port = lookupPort
	}
	return w.call(node, port, route, "", append(args, "topic", s.topic(), "channel", s.channel())...)
}

// judged makes a call between telling the model that it begins and what came of it.
func (w *world) judged(begin func(*model.Model) func(model.Outcome), call func() model.Outcome) {
	var end func(model.Outcome)
	w.tell(func(m *model.Model) { end = begin(m) })
	outcome := call()
	w.tell(func(*model.Model) { end(outcome) })
}

// create creates a channel on every node that is up, or with scope=local on one. On the port of
// lookupd it does so through one node.
func (w *world) create(s Step) {
	s.Args = append(s.Args[:len(s.Args):len(s.Args)], "channel=billing") // unless it names one
	on := func(node int, begin func(*model.Model, int, string, string) func(model.Outcome)) {
		w.judged(func(m *model.Model) func(model.Outcome) { return begin(m, node, s.topic(), s.channel()) }, func() model.Outcome {
			w.post(node, s, "POST /topic/create")
			return w.post(node, s, "POST /channel/create").outcome
		})
	}
	if s.text("port", "") == "lookupd" {
		on(s.node(), (*model.Model).Declare)
		return
	}
	for _, n := range w.running() {
		if s.text("scope", "") == "" || n.number == s.node() {
			on(n.number, (*model.Model).Create)
		}
	}
}

// delete deletes a topic or channel. With scope=none the request names no scope, and the model expects it to stay on its
// node. So a script may use that only while another node needs the queue.
func (w *world) delete(s Step) {
	scope := s.text("scope", "mesh")
	call := func() model.Outcome {
		return w.post(s.node(), s, about(s, "delete"), "scope", strings.TrimPrefix(scope, "none")).outcome
	}
	if scope != "mesh" {
		elsewhere := w.storedElsewhere(s.node(), s.topic())
		w.judged(func(m *model.Model) func(model.Outcome) {
			return m.DeleteLocally(s.node(), s.topic(), s.channel(), elsewhere)
		}, call)
		return
	}
	w.judged(func(m *model.Model) func(model.Outcome) { return m.Delete(s.node(), s.topic(), s.channel()) },
		func() model.Outcome { return w.checkQuorum(s, call()) })
	if seeded.Sometimes(deleteLate, 1) {
		time.AfterFunc(time.Second, func() { call() })
	}
}

func (w *world) pause(s Step) {
	w.judged(func(m *model.Model) func(model.Outcome) {
		return m.Pause(s.node(), s.topic(), s.channel(), s.Verb == "pause")
	},
		func() model.Outcome { return w.checkQuorum(s, w.post(s.node(), s, about(s, s.Verb)).outcome) })
}

// everywhere makes a call on every node that is up, as the commands do. Its outcome is OK if all are.
func (w *world) everywhere(s Step, route string, args ...string) model.Outcome {
	outcome := model.OK
	for _, n := range w.running() {
		if w.post(n.number, s, route, args...).outcome != model.OK {
			outcome = model.Unknown
		}
	}
	return outcome
}

func (w *world) empty(s Step) {
	w.judged(func(m *model.Model) func(model.Outcome) { return m.Empty(s.topic(), s.channel()) },
		func() model.Outcome { return w.everywhere(s, about(s, "empty")) })
}

func (w *world) drop(s Step) {
	w.judged(func(m *model.Model) func(model.Outcome) { return m.Drop(s.topic(), s.channel()) },
		func() model.Outcome { return w.everywhere(s, about(s, "waiting/drop")) })
}

// move moves messages to deadTopic.
func (w *world) move(s Step) {
	w.judged(func(m *model.Model) func(model.Outcome) { return m.Move(s.topic(), s.channel(), deadTopic) },
		func() model.Outcome { return w.everywhere(s, moveRoute(s), "to", deadTopic) })
}

func moveRoute(s Step) string {
	if s.text("which", "") == "in-flight" && s.channel() != "" {
		return "POST /channel/move"
	}
	return about(s, "waiting/move")
}

// sendBack returns dead letters to the channels where they died.
func (w *world) sendBack(s Step) {
	w.tell(func(m *model.Model) { m.SendBack(s.topic()) })
	w.everywhere(s, about(s, "waiting/return"))
}

func (w *world) requeueInFlight(s Step) {
	w.judged(func(m *model.Model) func(model.Outcome) { return m.Disturb(s.topic()) },
		func() model.Outcome { return w.everywhere(s, "POST /channel/requeue") })
}

// replay moves a channel to start, end or a duration ago.
func (w *world) replay(s Step) {
	from, channel := s.text("from", "start"), s.text("channel", "billing")
	age, _ := time.ParseDuration(from)
	if from == "start" {
		age = model.Start
	}
	w.judged(func(m *model.Model) func(model.Outcome) { return m.Replay(s.topic(), channel, age) }, func() model.Outcome {
		var moved api.Replay
		if !w.call(s.node(), nsqdPort, "POST /channel/replay", "", "topic", s.topic(), "channel", channel, "from", from, "skip", "true").into(&moved) {
			return model.Unknown
		}
		for _, n := range moved.Nodes {
			if n.Error != "" {
				return model.Unknown
			}
		}
		return model.OK
	})
}

// settingsOf returns the settings that a step names.
func settingsOf(s Step) model.Settings {
	settings := model.Settings{}
	for _, one := range policy.Settings() {
		if value := s.text(one.Name, ""); value != "" {
			settings[one.Name] = value
		}
	}
	return settings
}

// setPolicy replaces the policy of a topic or pattern. It sets or unsets each setting, because a node may keep those that are left out.
func (w *world) setPolicy(s Step) {
	settings := model.Settings{"replicas": "1", "retain": "0", "retain-bytes": "0"}
	maps.Copy(settings, settingsOf(s))
	body, action := map[string]any{}, s.text("by", "set")
	for _, one := range policy.Settings() {
		if value, ok := settings[one.Name]; ok {
			body[one.Name] = value
		} else {
			body[one.Name] = nil
		}
	}
	text, _ := json.Marshal(body) // strings cannot fail
	if action == "change" {
		w.call(s.node(), nsqdPort, "POST /policy/preview", string(text), "pattern", s.topic(), "action", action)
	}
	w.withCrash(s, func() {
		w.judged(func(m *model.Model) func(model.Outcome) {
			return m.SetPattern(s.node(), s.topic(), settings, w.script.topics())
		},
			func() model.Outcome {
				return w.call(s.node(), nsqdPort, "POST /policy/"+action, string(text), "pattern", s.topic()).outcome
			})
	})
}

func (w *world) setChannelPolicy(s Step) {
	settings, channel := settingsOf(s), s.text("channel", "billing")
	change := policy.Change{Set: policy.Policy(settings)}
	for _, one := range policy.Settings() { // a node may keep those that are left out
		change.Unset = append(change.Unset, one.Name)
	}
	body := change.Body()
	w.judged(func(m *model.Model) func(model.Outcome) {
		return m.SetChannelPolicy(s.node(), s.topic(), channel, settings)
	},
		func() model.Outcome {
			return w.call(s.node(), nsqdPort, "POST /policy/set", string(body), "pattern", s.topic()+":"+channel).outcome
		})
}

func (w *world) deletePolicy(s Step) {
	w.judged(func(m *model.Model) func(model.Outcome) {
		return m.SetPattern(s.node(), s.topic(), nil, w.script.topics())
	},
		func() model.Outcome {
			return w.call(s.node(), lookupPort, "POST /policy/delete", "", "pattern", s.topic()).outcome
		})
}

// queues returns the topics that the model knows, with their channels.
func (w *world) queues() (topics []string, channels map[string][]string) {
	channels = map[string][]string{}
	w.tell(func(m *model.Model) {
		topics = m.Topics()
		for _, topic := range topics {
			channels[topic] = m.Channels(topic)
		}
	})
	return topics, channels
}

// look reads what an operator can see, and has the model check it. Looking must change nothing.
func (w *world) look(s Step) {
	for _, n := range w.running() {
		w.lookUpNames(n.number)
		w.lookUpNodes(n.number)
	}
	topics, channels := w.queues()
	for _, topic := range topics {
		w.readHistory(topic)
		if running := w.running(); len(running) > 0 {
			w.survey(running[(s.node()-1)%len(running)].number, topic)
		}
		for _, n := range w.running() {
			w.call(n.number, nsqdPort, "GET /topic/peek", "", "topic", topic)
			for _, channel := range channels[topic] {
				w.call(n.number, nsqdPort, "GET /channel/peek", "", "topic", topic, "channel", channel)
				w.call(n.number, nsqdPort, "GET /channel/keys", "", "topic", topic, "channel", channel)
				w.call(n.number, nsqdPort, "GET /channel/errors", "", "topic", topic, "channel", channel)
				w.call(n.number, nsqdPort, "GET /channel/traces", "", "topic", topic, "channel", channel)
			}
		}
	}
	w.compareNodes()
	var check func(topic, channel string, got model.Counts)
	w.tell(func(m *model.Model) { check = m.Depth() })
	if counts, complete := w.counts(); complete {
		for _, topic := range topics {
			for _, channel := range channels[topic] {
				got := counts[[2]string{topic, channel}]
				ofTopic := counts[[2]string{topic, ""}]
				got.InTopic, got.Moving = ofTopic.InTopic, ofTopic.Moving
				w.tell(func(*model.Model) { check(topic, channel, got) })
			}
		}
	}
}

func (w *world) lookUpNames(node int) {
	var check func(map[string][]string)
	w.tell(func(m *model.Model) { check = m.Names(node) })
	var names struct{ Topics, Channels []string }
	if !w.call(node, lookupPort, "GET /topics", "").into(&names) {
		return
	}
	listed := map[string][]string{}
	for _, topic := range names.Topics {
		if names.Channels = nil; !w.call(node, lookupPort, "GET /channels", "", "topic", topic).into(&names) {
			return
		}
		listed[topic] = names.Channels
	}
	w.tell(func(*model.Model) { check(listed) })
}

func (w *world) lookUpNodes(node int) {
	listed := w.listedIn(w.call(node, lookupPort, "GET /nodes", ""))
	w.tell(func(m *model.Model) { m.Producers(node, listed) })
}

// readHistory reads all that a topic has retained, in small pages.
func (w *world) readHistory(topic string) {
	running := w.running()
	if len(running) == 0 {
		return
	}
	var check func([]string)
	w.tell(func(m *model.Model) { check = m.History(topic) })
	var bodies []string
	until := "0s"
	if w.script.skew() > 0 { // a timestamp may be in the reader's future
		until = "end"
	}
	for page := []string{"from", "start", "until", until, "max", "20", "topic", topic}; ; {
		a := w.call(running[len(running)-1].number, nsqdPort, "GET /messages", "", page...)
		if a.outcome == model.Unknown || a.header.Get(api.MissingHeader) != "" {
			return
		}
		for line := range strings.Lines(a.text) {
			var m api.KeptMessage
			if json.Unmarshal([]byte(line), &m) == nil && m.Body != nil {
				bodies = append(bodies, *m.Body)
			}
		}
		next := a.header.Get(api.NextHeader)
		if next == "" || (until == "end" && a.text == "") {
			break
		}
		page = []string{"next", next, "max", "20", "topic", topic}
	}
	w.tell(func(*model.Model) { check(bodies) })
}

// counts sums up /stats of all nodes, by topic and channel, and reports whether all have answered.
func (w *world) counts() (all map[[2]string]model.Counts, complete bool) {
	return w.countsOn(w.running())
}

func (w *world) countsOn(nodes []*node) (all map[[2]string]model.Counts, complete bool) {
	all = map[[2]string]model.Counts{}
	add := func(node int, topic, channel string, c model.Counts) {
		if min(c.Waiting, c.InFlight, c.Deferred, c.InTopic) < 0 {
			w.broken("depth", "node %d shows %+v for %s", node, c, fmt.Sprint(topic, "/", channel))
		}
		sum := all[[2]string{topic, channel}]
		all[[2]string{topic, channel}] = model.Counts{
			Waiting: sum.Waiting + c.Waiting, InFlight: sum.InFlight + c.InFlight, Deferred: sum.Deferred + c.Deferred,
			InTopic: sum.InTopic + c.InTopic, Moving: sum.Moving + c.Moving,
		}
	}
	for _, n := range nodes {
		stats, answered := w.stats(n.number)
		if !answered {
			return nil, false
		}
		for _, t := range stats.Topics {
			add(n.number, t.Name, "", model.Counts{InTopic: int(t.Depth)})
			if t.Move != nil && t.Move.Obstacle == "" {
				add(n.number, t.Name, "", model.Counts{Moving: 1})
			}
			for _, c := range t.Channels {
				add(n.number, t.Name, c.Name, model.Counts{Waiting: int(c.Depth), InFlight: int(c.InFlight), Deferred: int(c.Deferred)})
			}
		}
	}
	return all, true
}
