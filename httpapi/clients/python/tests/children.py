"""What the tests of child processes share. Importing a fixture from here makes it apply."""

from pathlib import Path

import pytest

from nsqmesh import _time_limit


class Notes:
    def __init__(self, folder):
        self.folder = folder

    def __call__(self, name):
        path = self.folder / name
        return [line.split() for line in path.read_text().splitlines()] if path.exists() else []

    def pids(self, *names):
        return [int(line[0]) for name in names for line in self(name)]

    def touch(self, name):
        (self.folder / name).touch()


@pytest.fixture(autouse=True)
def notes(tmp_path, monkeypatch):
    monkeypatch.setenv("NOTES", str(tmp_path))
    return Notes(tmp_path)


@pytest.fixture
def limit_once_ready(notes, monkeypatch):
    """The limit comes for the first job once that is where the test wants it, however long that takes."""

    def has_outlasted(delivery, _):
        return delivery.state == "running" and delivery.job.text != "good" and notes("ready")

    monkeypatch.setattr(_time_limit, "_has_outlasted", has_outlasted)


def is_alive(pid):
    try:
        return Path(f"/proc/{pid}/stat").read_text().rpartition(")")[2].split()[0] != "Z"
    except OSError:
        return False


def run_worker(queue, options, before=""):
    source = f"""
        sys.path.append({str(Path(__file__).parent)!r})
        import handlers
        mesh = Client()
        mesh.work(TOPIC, "c", handlers.handle, {options})
        mesh.run()
    """
    return queue.run_program(source, before)
