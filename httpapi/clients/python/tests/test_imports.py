import ast
from graphlib import TopologicalSorter
from pathlib import Path

import pytest

import nsqmesh


@pytest.mark.parametrize(
    ("folder", "user", "used"), [(".", "_process", "_delivery"), ("_tasks", "_task", "_call")]
)
def test_the_modules_import_each_other_in_no_circle(folder, user, used):
    imports = {}
    for file in Path(nsqmesh.__file__).parent.joinpath(folder).glob("*.py"):
        nodes = [
            n for n in ast.walk(ast.parse(file.read_text())) if isinstance(n, ast.ImportFrom) and n.level == 1
        ]
        imports[file.stem] = {node.module or name.name for node in nodes for name in node.names}
    assert used in imports[user]
    TopologicalSorter(imports).prepare()
