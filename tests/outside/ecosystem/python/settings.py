"""The settings that kafka-python and aiokafka have in common."""

import os
import ssl
import sys

CONFIG: dict[str, object] = {"bootstrap_servers": sys.argv[2].split(",")}
if "SCRAM_USER" in os.environ:
    CONFIG |= {
        "security_protocol": "SASL_SSL",
        "ssl_context": ssl.create_default_context(cafile=os.environ["CA_FILE"]),
        "sasl_mechanism": "SCRAM-SHA-512",
        "sasl_plain_username": os.environ["SCRAM_USER"],
        "sasl_plain_password": os.environ["SCRAM_PASSWORD"],
    }
