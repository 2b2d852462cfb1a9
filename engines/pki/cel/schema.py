"""The types that CEL programs can use, with OpenBao's names.

Fields that OpenBao accepts but ignores, such as ``InhibitAnyPolicy``, are omitted, so programs that set them are
rejected.
"""

from typing import Final

from ....framework.toolkit.cel.evaluator import Schema

_KEY_USAGES = (
    "DigitalSignature", "ContentCommitment", "KeyEncipherment", "DataEncipherment", "KeyAgreement", "CertSign",
    "CRLSign", "EncipherOnly", "DecipherOnly",
)  # fmt: skip
_EXTENDED = (
    "Any", "ServerAuth", "ClientAuth", "CodeSigning", "EmailProtection", "IPSECEndSystem", "IPSECTunnel", "IPSECUser",
    "TimeStamping", "OCSPSigning", "MicrosoftServerGatedCrypto", "NetscapeServerGatedCrypto",
    "MicrosoftCommercialCodeSigning", "MicrosoftKernelCodeSigning",
)  # fmt: skip

SCHEMA: Final = Schema(
    package="openbao.pki",
    names=("request", "parsed_csr"),
    enums={
        # Bits, so that programs can add them.
        "KeyUsage": {
            "KeyUsageUnspecified": 0,
            **{f"KeyUsage{name}": 1 << bit for bit, name in enumerate(_KEY_USAGES)},
        },
        "ExtKeyUsage": {f"ExtKeyUsage{name}": number for number, name in enumerate(_EXTENDED)},
    },
    messages={
        "PKIX.Name": {
            "Country": "string*", "Organization": "string*", "OrganizationUnit": "string*", "Locality": "string*",
            "Province": "string*", "StreetAddress": "string*", "PostalCode": "string*", "SerialNumber": "string",
            "CommonName": "string",
        },
        "PKIX.Extension": {"Id": "int*", "Critical": "bool", "Value": "bytes"},
        "ObjectIdentifier": {"arc": "uint*"},
        "OID": {"arc": "uint*"},
        "net.IP": {"IP": "bytes"},
        "net.IPMask": {"IPMask": "bytes"},
        "net.IPNet": {"IP": "net.IP", "Mask": "net.IPMask"},
        "Userinfo": {"username": "string", "password": "string", "password_set": "bool"},
        "url.URL": {
            "Scheme": "string", "Opaque": "string", "User": "Userinfo", "Host": "string", "Path": "string",
            "RawQuery": "string", "Fragment": "string",
        },
        "CertTemplate": {
            "Version": "int",  # always 3
            "Subject": "PKIX.Name", "NotBefore": "time", "NotAfter": "time", "KeyUsage": "KeyUsage",
            "ExtraExtensions": "PKIX.Extension*", "ExtKeyUsage": "ExtKeyUsage*",
            "UnknownExtKeyUsage": "ObjectIdentifier*",
            "BasicConstraintsValid": "bool", "IsCA": "bool", "MaxPathLen": "int", "MaxPathLenZero": "bool",
            "SubjectKeyId": "bytes", "DNSNames": "string*", "EmailAddresses": "string*", "IPAddresses": "net.IP*",
            "URIs": "url.URL*", "PermittedDNSDomainsCritical": "bool", "PermittedDNSDomains": "string*",
            "ExcludedDNSDomains": "string*", "PermittedIPRanges": "net.IPNet*", "ExcludedIPRanges": "net.IPNet*",
            "PermittedEmailAddresses": "string*", "ExcludedEmailAddresses": "string*", "PermittedURIDomains": "string*",
            "ExcludedURIDomains": "string*", "PolicyIdentifiers": "ObjectIdentifier*", "Policies": "OID*",
        },
        "ValidationOutput": {
            "template": "CertTemplate", "issuer_ref": "string", "use_pss": "bool", "signature_bits": "uint",
            "generate_lease": "bool", "no_store": "bool", "warnings": "string*", "subject_key_id": "bytes",
            "key_type": "string", "key_bits": "uint",
        },
    },
)  # fmt: skip
