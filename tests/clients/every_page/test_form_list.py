"""No form escapes the rules of ``test_forms.py``. This needs a server to which no test has added objects."""

import pytest

from .forms import LINES, find_all
from .pages import PAGES

pytestmark = pytest.mark.slow


@pytest.mark.parametrize("address", PAGES)
def test_every_form_of_a_page_is_listed(ui, address):
    listed = [line for line in LINES if line.startswith(f"{address} | ")]
    assert [form.line for form in find_all(ui, address)] == listed, "Update forms.txt."
