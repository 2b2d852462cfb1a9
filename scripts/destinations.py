"""The names under which a release is published, and the instructions that lead a reader there."""

import argparse
import re
from dataclasses import dataclass

CLIENT_FILE = "caveau.pyz"  # without a version, so that GitHub's URL of the latest release's file stays the same


def image_name(text: str) -> str:
    """Parse an image's repository. Registries require lower case, whereas a name from GitHub may have capitals."""
    # A builder sends a name such as "team/caveau" to Docker Hub, because its first part does not look like a host.
    if not re.fullmatch(r"(localhost|[\w.-]+[.:][\w-]+)(/[a-z0-9._-]+)+", text.lower()):
        raise argparse.ArgumentTypeError("expected HOST/NAME without a tag, such as registry.example.com/caveau")
    return text.lower()


def chart_repository(image: str) -> str:
    """Return the argument for ``helm push``, which appends the chart's name."""
    return f"oci://{image}/charts"


@dataclass(frozen=True)
class GitHub:
    """A repository on GitHub, with its releases and its Pages site."""

    name: str

    @classmethod
    def parse(cls, text: str) -> GitHub:
        if not re.fullmatch(r"\w[\w-]*/[\w.-]+", text):
            raise argparse.ArgumentTypeError("expected OWNER/NAME")
        return cls(text)

    @property
    def url(self) -> str:
        return f"https://github.com/{self.name}"

    @property
    def site_url(self) -> str:
        """If the site has a custom domain, GitHub redirects this URL."""
        owner, name = self.name.split("/")
        return f"https://{owner.lower()}.github.io/{name}/"

    def project_urls(self, number: str) -> dict[str, str]:
        """Return the links for the package's metadata, under the labels of PEP 753."""
        return {
            "Documentation": self.site_url,
            "Release notes": f"{self.url}/releases/tag/v{number}",
            "Source": self.url,
            "Issues": f"{self.url}/issues",
        }


def install_commands(number: str, github: GitHub, image: str) -> str:
    """Return the Markdown that tells a reader how to install a published release."""
    return f"""\
Install the server and the CLI with Python 3.14 or newer:

```sh
pipx install caveau=={number}
```

Or pull the container image:

```sh
docker pull {image}:{number}
```

The Helm chart uses that image by default:

```sh
helm install caveau {chart_repository(image)}/caveau --version {number} \\
    --namespace caveau --create-namespace --set setup.enabled=true
```

A host that only reads secrets needs Python 3.11 or newer and the single-file client:

```sh
curl -fLO {github.url}/releases/download/v{number}/{CLIENT_FILE}
sudo install {CLIENT_FILE} /usr/local/bin/caveau
```
"""


def release_notes(number: str, github: GitHub, image: str) -> str:
    return (
        f"If you already run Caveau, read the [upgrade steps]({github.site_url}upgrading.html) first. "
        f"Otherwise, start with the [manual]({github.site_url}).\n\n"
        f"## Install\n\n{install_commands(number, github, image)}\n"
        "To verify the files of this release, run `sha256sum --check --ignore-missing SHA256SUMS`.\n"
    )
