"""A log record on its way from a child process to its parent.

Its message, arguments and fields stay apart and keep their types, because a filter may mask by key or class.
"""

import io
import logging
import pickle
import sys
from collections.abc import Iterable
from contextlib import suppress
from typing import Any, Final

from ._link import Cause, described

# An object whose pickle has more bytes crosses as its text.
_MAX_OBJECT: Final = 100_000

_PLAIN: Final = str, bytes, bytearray, dict, list, tuple, set, frozenset

# The names of the arguments of a record factory, in a record.
_ARGUMENTS: Final = (
    "name",
    "levelno",
    "pathname",
    "lineno",
    "msg",
    "args",
    "exc_info",
    "funcName",
    "stack_info",
)


def pack_record(record: logging.LogRecord) -> bytes:
    fields, message = dict(vars(record)), None
    with suppress(Exception):  # The parent's handlers report a wrong format.
        message = record.getMessage()
    if record.exc_info and record.exc_info[1] is not None:
        fields["exc_info"] = record.exc_info[1]
    try:
        _Packer(stream := io.BytesIO()).dump((fields, message))
    except Exception:  # A value is nested too deeply, or another thread is changing it.
        texts = {name: _flat(value) for name, value in fields.items()}
        texts |= {"msg": message or texts["msg"], "args": (), "exc_info": None}
        return pickle.dumps((texts, message))
    return stream.getvalue()


def unpack_record(packed: bytes) -> logging.LogRecord:
    """This process's record factory makes it, because that may mask or add fields too."""
    fields, message = pickle.loads(packed)
    if isinstance(error := fields["exc_info"], BaseException):
        fields["exc_info"] = type(error), error, error.__traceback__
    if message is not None and fields["args"]:
        try:
            str(fields["msg"]) % fields["args"]
        except Exception:  # A text stands in for a number or a mapping, or the record has its own format.
            fields["msg"], fields["args"] = message, ()
    arguments = {name: fields.pop(name) for name in _ARGUMENTS}
    if arguments["args"] and not isinstance(arguments["args"], tuple):  # A record unwraps a single mapping.
        arguments["args"] = (arguments["args"],)
    record = logging.getLogRecordFactory()(*arguments.values())
    if fields["levelname"] == f"Level {record.levelno}":  # Only the main script may have named it.
        del fields["levelname"]
    vars(record).update(fields)
    return record


class _Text(str):
    """Stands in for an object that cannot cross."""

    shown = ""

    def __repr__(self) -> str:
        return self.shown


class _Packer(pickle.Pickler):
    """Wraps each object that is not plain, so that it cannot take the rest of its record along."""

    def reducer_override(self, thing: Any) -> Any:
        if thing is _revived or thing is _revived_error:
            return NotImplemented
        if not isinstance(thing, BaseException):
            return _revived, (_pickled(thing), _text(thing), _text(thing, repr))
        cause = described(thing)
        cause = cause._replace(places=[tuple(place) for place in cause.places])  # type: ignore[misc]
        group = (thing.message, thing.exceptions) if isinstance(thing, BaseExceptionGroup) else None
        chain = {name: getattr(thing, name) for name in ("__cause__", "__context__", "__suppress_context__")}
        # As its state, the chain may be a circle.
        return _revived_error, (_pickled(thing), tuple(cause), group), chain


class _Bounded(io.BytesIO):
    def write(self, data: Any) -> int:
        if self.tell() + memoryview(data).nbytes > _MAX_OBJECT:
            raise pickle.PicklingError
        return super().write(data)


class _CautiousPickler(pickle.Pickler):
    def reducer_override(self, thing: Any) -> Any:
        # A lazy collection, such as a QuerySet, would load all its rows. And the parent's copy of an object
        # with a finalizer might remove what the job still uses.
        is_lazy = isinstance(thing, Iterable) and not isinstance(thing, (type, *_PLAIN))
        if is_lazy or hasattr(type(thing), "__del__"):
            raise pickle.PicklingError
        return NotImplemented


class _CautiousUnpickler(pickle.Unpickler):
    def find_class(self, module: str, name: str) -> Any:
        thing = sys.modules[module]  # What only jobs import must not be loaded into the parent.
        for part in name.split("."):
            thing = getattr(thing, part)
        return thing


def _pickled(thing: object) -> bytes:
    with suppress(Exception):
        _CautiousPickler(stream := _Bounded()).dump(thing)
        return stream.getvalue()
    return b""


def _revived(pickled: bytes, text: str, shown: str) -> object:
    with suppress(Exception):
        thing = _CautiousUnpickler(io.BytesIO(pickled)).load()
        if " at 0x" in text or str(thing) == text:
            return thing
    stand_in = _Text(text)
    stand_in.shown = shown
    return stand_in


def _revived_error(pickled: bytes, description: Any, group: Any) -> BaseException:
    cause = Cause(*description)
    if group:
        return cause.dress(cause.kind(BaseExceptionGroup)(*group))
    error = _revived(pickled, cause.text, "")
    return cause.dress(error if isinstance(error, BaseException) else cause.kind(Exception)(cause.text))


def _text(thing: object, convert: Any = str) -> str:
    with suppress(Exception):
        return str.__str__(convert(thing))  # That makes a subclass plain.
    return object.__repr__(thing)


def _flat(value: object) -> object:
    return value if type(value) in (int, float, bool, type(None)) else _text(value)
