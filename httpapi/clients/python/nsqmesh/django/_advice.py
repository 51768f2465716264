"""Finds what the mesh's policies lack for tasks. Only an admin may set them, so a worker only advises."""

import shlex
from collections.abc import Iterator

from .. import RequestError
from .._tasks._broker import Broker
from .._tasks._policy import Policy, policy_of
from .._tasks._topics import DJANGO_CHANNEL, Topics
from ._overruled import overruled


def warnings_for(broker: Broker, queues: list[str], *, has_results: bool) -> list[str]:
    """Return each trouble once, with the topics that have it and the command that mends it."""
    mesh, topics = broker.mesh, broker.topics
    affected: dict[str, list[str]] = {}
    try:
        for queue in queues:
            policy = policy_of(mesh, topic := topics.of_queue(queue))
            for trouble in *_troubles_of_queue(topic, policy, topics), *overruled(queue, policy):
                affected.setdefault(trouble, []).append(topic)
        expiry = _expiry_trouble(broker) if has_results else None
    except RequestError as error:
        return [f"the policies of {topics.prefix}* could not be checked: {error}"]
    warnings = [f"in {', '.join(names)}, {trouble}" for trouble, names in affected.items()]
    return [*warnings, expiry] if expiry else warnings


def _expiry_trouble(broker: Broker) -> str | None:
    """Only a project's own topic for results can lack the setting."""
    topic = broker.results.topic(is_brief=True)
    if topic == broker.topics.results or "message-ttl" in policy_of(broker.mesh, topic).values:
        return None
    return f"in {topic}, results never expire. Run:\n{_command(topic, 'message-ttl=7d alert-depth=0')}"


def _troubles_of_queue(topic: str, policy: Policy, topics: Topics) -> Iterator[str]:
    """A setting that was turned off on purpose is no trouble, unless failed tasks would vanish."""
    if not (policy.is_stored() or policy.values.keys() & {"durability", "replicas"}):
        command = _command(f"{topics.prefix}*", "durability=fsync")
        yield f"tasks are kept in memory, where a node's crash loses them. Run:\n{command}"
    if policy.merges_calls_as_ticks():
        yield (
            "the entries and calls of one task leave each other out."
            ' Give each entry of the schedule a "name", and set unique=/name.'
        )
    yield from _troubles_of_failures(topic, policy, topics)


def _troubles_of_failures(topic: str, policy: Policy, topics: Topics) -> Iterator[str]:
    limit, dead = policy.get("max-attempts"), policy.dead_letter_topic()
    if not dead and limit:
        trouble = f"a task is dropped when its attempt {limit} fails"
    elif not dead:
        trouble = "a failing task is retried forever, and a rejected one is dropped"
    elif "max-attempts" not in policy.values:
        trouble = "a failing task is retried forever"
    else:
        return
    advice = {"retry-delay": "10s..1h", "max-attempts": "10"}
    settings = [f"{name}={value}" for name, value in advice.items() if name not in policy.values]
    pattern = f"{topics.prefix}.*"
    if not dead:
        settings.append(f"dead-letter-topic={topics.own_dead}")
        present = policy.patterns.get("dead-letter-topic", "*")
        if present.startswith(f"{topics.prefix}."):
            pattern = present
        elif _may_override(present, pattern):  # Other projects may rely on that policy.
            pattern = f"{topic}:{DJANGO_CHANNEL}"
    yield f"{trouble}. Run:\n{_command(pattern, ' '.join(settings))}"


def _may_override(pattern: str, other: str) -> bool:
    """A channel's pattern wins over a topic's, and otherwise the one with more characters besides stars."""
    return ":" in pattern or len(pattern.replace("*", "")) >= len(other.replace("*", ""))


def _command(pattern: str, settings: str) -> str:
    return f"  nsqmesh policy change {shlex.quote(pattern)} {settings}"
