"""Address templates. go-sockaddr 1.0.7 gave the same results on a machine with these interfaces."""

from ipaddress import ip_interface

import pytest
from caveau.server.config.templates import InterfaceAddress, _interfaces, render

ETHERNET = frozenset({"up", "broadcast", "multicast", "running"})
INTERFACES = [
    InterfaceAddress("lo", ip_interface("127.0.0.1/8"), frozenset({"up", "loopback"})),
    InterfaceAddress("lo", ip_interface("::1/128"), frozenset({"up", "loopback"})),
    InterfaceAddress("eth0", ip_interface("192.0.2.2/24"), ETHERNET, default=True),
    InterfaceAddress("eth0", ip_interface("fd00::2/64"), ETHERNET, default=True),
    InterfaceAddress("eth0", ip_interface("fe80::fc:ff:fe00:1/64"), ETHERNET, default=True),
    InterfaceAddress("lab", ip_interface("10.217.155.254/24"), ETHERNET),
]


@pytest.mark.parametrize(
    ("template", "text"),
    [
        ("GetPrivateIP", "fd00::2"),
        ('GetInterfaceIP "eth0"', "fd00::2"),
        ("GetInterfaceIP `lab`", "10.217.155.254"),
        ('GetAllInterfaces | include "name" "^l" | include "type" "ipv4" | join "network" ","',
         "127.0.0.0,10.217.155.0"),
        ('GetAllInterfaces | sort "type,address" | join "address" ","',
         "10.217.155.254,127.0.0.1,192.0.2.2,::1,fd00::2,fe80::fc:ff:fe00:1"),
        ('GetAllInterfaces | sort "-address" | limit 4 | join "address" ","',
         "192.0.2.2,127.0.0.1,10.217.155.254,fe80::fc:ff:fe00:1"),
        ('GetAllInterfaces | sort "default,-type,size,+address" | limit 3 | join "address" ","',
         "fd00::2,fe80::fc:ff:fe00:1,192.0.2.2"),
        ('GetAllInterfaces | sort "-name" | unique "name" | join "name" ","', "lo,lab,eth0"),
        ('GetAllInterfaces | exclude "flags" "loopback" | include "type" "ipv4" | limit 1 | attr "address"',
         "192.0.2.2"),
        ('GetAllInterfaces | include "network" "10.0.0.0/8|192.0.0.0/8" | attr "address"', "10.217.155.254"),
        ('GetAllInterfaces | include "name" "^eth" | offset 1 | attr "address"', "fd00::2"),
        ('GetAllInterfaces | include "name" "^eth" | offset -1 | attr "address"', "fe80::fc:ff:fe00:1"),
        ('GetAllInterfaces | include "rfc" "1918" | attr "address"', "10.217.155.254"),
        ('GetPrivateInterfaces | exclude "type" "IPv6" | join "netmask" ","', "255.255.255.0"),
        ('GetAllInterfaces | include "flags" "forwardable" | join "address" ","', "fd00::2,10.217.155.254"),
        ('GetAllInterfaces | include "flags" "up|loopback" | join "address" ","', "127.0.0.1,::1"),
        ('GetAllInterfaces | include "flags" "link-local unicast" | attr "flags"', "up|broadcast|multicast"),
        ('GetAllInterfaces | include "size" "24" | join "address" ","', "192.0.2.2,10.217.155.254"),
        ('GetDefaultInterfaces | join "type" ","', "IPv4,IPv6,IPv6"),
    ],
)  # fmt: skip
def test_functions(template, text):
    assert render(f"[{{{{ {template} }}}}", INTERFACES) == f"[{text}"


@pytest.mark.parametrize(
    ("text", "result"),
    [
        ("http://{{ GetPrivateIP }}:8200", "http://[fd00::2]:8200"),  # go-sockaddr leaves the brackets to its users
        ("http://[{{ GetPrivateIP }}]:8200", "http://[fd00::2]:8200"),
        ('\n{{- GetInterfaceIP "lab" -}}\n', "10.217.155.254"),
        ("http://{{GetPublicIP}}:8200", "http://{{GetPublicIP}}:8200"),
        ("vault.example:8200", "vault.example:8200"),
    ],
)
def test_in_an_address(text, result):
    assert render(text, INTERFACES) == result


@pytest.mark.parametrize(
    ("text", "message"),
    [
        ("{{ GetPrivateIPs }}", "produces several addresses (10.217.155.254 fd00::2): select one of them"),
        ("{{ GetPrivateInterfaces }}", "does not produce a string"),
        ("{{ ansible_eth1.ipv4.address }}", "is not a pipeline of functions"),
        ("{{ vault_ip }}", "'vault_ip' is not a function that can start a pipeline: use GetPrivateIP, "),
        ("{{ }}", "'' is not a function that can start a pipeline"),
        ("{{ GetPrivateIP", "unterminated template"),
        ("{{ GetPrivateIP | }}", "'' is not a function that can continue a pipeline"),
        ("{{ | attr }}", "is not a pipeline of functions"),
        ('{{ GetPrivateIP | attr "name" }}', "attr must be applied to a list of addresses"),
        ("{{ GetInterfaceIP }}", "GetInterfaceIP takes 1 arguments"),
        ('{{ GetAllInterfaces | include "name" "(" }}', "'(' is not a valid value for the selector name"),
        ('{{ GetAllInterfaces | include "colour" "red" }}', "unknown selector 'colour'"),
        ('{{ GetAllInterfaces | sort "beauty" }}', "unknown sort key 'beauty'"),
        ('{{ GetAllInterfaces | attr "beauty" }}', "unknown address attribute 'beauty'"),
        ("{{ GetAllInterfaces | limit few }}", "'few' is not a number"),
    ],
)
def test_invalid_templates_are_rejected(text, message):
    with pytest.raises(ValueError) as error:  # noqa: PT011
        render(text, INTERFACES)
    assert message in str(error.value)


def test_the_interfaces_of_this_machine_are_found():
    (loopback,) = [interface for interface in _interfaces() if str(interface.ip) == "127.0.0.1/8"]
    assert {"up", "loopback"} <= loopback.flags
    assert not loopback.default


def test_patterns_have_the_syntax_of_go():
    assert render('{{ GetAllInterfaces | include "name" "[[:digit:]]" | attr "name" }}', INTERFACES) == "eth0"


def test_a_pattern_with_lookaround_is_rejected():
    with pytest.raises(ValueError, match="not a valid value for the selector name"):
        render('{{ GetAllInterfaces | include "name" "^(?!lo|eth)" | attr "address" }}', INTERFACES)


def test_the_old_syntax_is_rejected_with_its_correction():
    old = r'{{ GetAllInterfaces | sort -size | include address "^10\.217" | limit 010 | attr name }}'
    corrected = '{{ GetAllInterfaces | sort "-size" | include address "^10.217" | limit 10 | attr name }}'
    with pytest.raises(ValueError, match="differently") as error:
        render(old, INTERFACES)
    assert str(error.value).endswith(f"write {corrected}")
    assert render(corrected, INTERFACES) == "lab"


@pytest.mark.parametrize("pattern", [r'"^10\\.217"', r"`^10\.217`"])
def test_what_both_syntaxes_read_alike_is_accepted(pattern):
    template = f"{{{{ GetAllInterfaces | include address {pattern} | limit 07 | attr name -}}}}"
    assert render(template, INTERFACES) == "lab"
