import ast
from graphlib import TopologicalSorter
from pathlib import Path

import nsqmesh


def test_the_modules_import_each_other_in_no_circle():
    imports = {}
    for file in Path(nsqmesh.__file__).parent.glob("*.py"):
        nodes = [
            n for n in ast.walk(ast.parse(file.read_text())) if isinstance(n, ast.ImportFrom) and n.level
        ]
        imports[file.stem] = {node.module or name.name for node in nodes for name in node.names}
    assert "_delivery" in imports["_process"]
    TopologicalSorter(imports).prepare()
