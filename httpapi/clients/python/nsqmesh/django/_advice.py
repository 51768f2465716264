"""Finds what the mesh's policies lack for tasks. Only an admin may set them, so a worker only advises."""

import shlex
from collections.abc import Iterator
from contextlib import suppress

from .. import Client, RequestError
from ._overruled import overruled
from ._policy import Policy, policy_of
from ._topics import CHANNEL, Topics


def warnings_for(mesh: Client, topics: Topics, queues: list[str], *, has_results: bool) -> list[str]:
    """Return each trouble once, with the topics that have it and the command that mends it."""
    affected: dict[str, list[str]] = {}
    try:
        for queue in queues:
            policy = policy_of(mesh, topic := topics.of_queue(queue))
            for trouble in *_troubles_of_queue(topic, policy, topics, has_results), *overruled(queue, policy):
                affected.setdefault(trouble, []).append(topic)
        if has_results:
            for topic, trouble in _troubles_of_results(mesh, topics):
                affected[trouble] = [topic]
    except RequestError as error:
        return [f"the policies of {topics.prefix}* could not be checked: {error}"]
    return [f"in {', '.join(names)}, {trouble}" for trouble, names in affected.items()]


def _troubles_of_results(mesh: Client, topics: Topics) -> Iterator[tuple[str, str]]:
    """Yield each trouble after the topic that has it."""
    policies = {topics.results: policy_of(mesh, topics.results)}
    with suppress(RequestError):  # A worker needs no right on the dead letters.
        policies[topics.dead] = policy_of(mesh, topics.dead)
    for topic, policy in policies.items():
        if policy.get("unique"):
            command = _command(topic, "unique=off replace=/id")
            yield topic, f"each task keeps its first state, because of unique. Run:\n{command}"
        elif (replace := policy.values.get("replace", "/id")) != "/id":
            command = _command(topic, "replace=/id")
            yield topic, f"tasks cannot be found by their id, as replace is {replace}. Run:\n{command}"
    if "message-ttl" not in policies[topics.results].values:
        command = _command(topics.results, "message-ttl=7d alert-depth=0")
        yield topics.results, f"results never expire. Run:\n{command}"


def _troubles_of_queue(topic: str, policy: Policy, topics: Topics, has_results: bool) -> Iterator[str]:
    """A setting that was turned off on purpose is no trouble, unless failed tasks would vanish."""
    if not (policy.is_stored() or policy.values.keys() & {"durability", "replicas"}):
        command = _command(f"{topics.prefix}*", "durability=fsync")
        yield f"tasks are kept in memory, where a node's crash loses them. Run:\n{command}"
    if policy.merges_calls_as_ticks():
        yield (
            "the entries and calls of one task leave each other out."
            ' Give each entry of the schedule a "name", and set unique=/name.'
        )
    yield from _troubles_of_failures(topic, policy, topics, has_results)


def _troubles_of_failures(topic: str, policy: Policy, topics: Topics, has_results: bool) -> Iterator[str]:
    limit, dead = policy.get("max-attempts"), policy.dead_letter_topic()
    hides_letters = has_results and dead != topics.dead
    if not dead and limit:
        trouble = f"a task is dropped when its attempt {limit} fails"
    elif not dead:
        trouble = "a failing task is retried forever, and a rejected one is dropped"
    elif hides_letters and limit:
        trouble = f"a task that keeps crashing will seem to keep running, as it goes to {dead}"
    elif "max-attempts" not in policy.values:
        trouble = "a failing task is retried forever"
    else:
        return
    advice = {"retry-delay": "10s..1h", "max-attempts": "10"}
    settings = [f"{name}={value}" for name, value in advice.items() if name not in policy.values]
    pattern = f"{topics.prefix}.*"
    if not dead or hides_letters:
        settings.append(f"dead-letter-topic={topics.dead}")
        present = policy.patterns.get("dead-letter-topic", "*")
        if present.startswith(f"{topics.prefix}."):
            pattern = present
        elif _may_override(present, pattern):  # Other projects may rely on that policy.
            pattern = f"{topic}:{CHANNEL}"
    yield f"{trouble}. Run:\n{_command(pattern, ' '.join(settings))}"


def _may_override(pattern: str, other: str) -> bool:
    """A channel's pattern wins over a topic's, and otherwise the one with more characters besides stars."""
    return ":" in pattern or len(pattern.replace("*", "")) >= len(other.replace("*", ""))


def _command(pattern: str, settings: str) -> str:
    return f"  nsqmesh policy change {shlex.quote(pattern)} {settings}"
