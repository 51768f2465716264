import itertools
from pathlib import Path
from typing import get_args

from nsqmesh._delivery import State
from nsqmesh._outcome import Cause, Ending, Outcome, outcome_of

LINES = (Path(__file__).parents[2] / "outcomes.txt").read_text().splitlines()
ROWS = [[cell.strip() for cell in line.split("|")] for line in LINES if line and not line.startswith("#")]


def first_row_for(*facts):
    for row in ROWS:
        if all(cell == "*" or fact in cell.split() for cell, fact in zip(row[:-1], facts, strict=True)):
            return row
    raise AssertionError(f"no row matches {facts}")


def test_each_outcome_is_that_of_the_table():
    used = []
    for facts in itertools.product(get_args(State), get_args(Ending), get_args(Cause)):
        used.append(first_row_for(*facts))
        assert outcome_of(*facts) == used[-1][-1], facts
    assert all(row in used for row in ROWS)
    assert {row[-1] for row in ROWS} == set(get_args(Outcome))
