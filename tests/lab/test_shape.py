import pytest
from caveau.lab.shape import Link


@pytest.mark.parametrize("link", [(0.001, 0.002, 0.0), (0.0, 0.0, 1.0), (-0.001, 0.0, 0.0), (0.0, 0.0, -0.1)])
def test_invalid_links_are_rejected(link):
    with pytest.raises(ValueError, match="invalid link parameters"):
        Link(*link)
