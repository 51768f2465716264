"""The product's version. The build of a release replaces it with that of its tag."""

from typing import Final

VERSION: Final = "1.3.0"
