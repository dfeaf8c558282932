"""TLS certificates for the tests' servers."""

import subprocess


def certificate(folder, name, hosts):
    """Creates `name.pem` and `name.key` in `folder`, signed by the certificate authority `ca.pem` there."""
    new = ["openssl", "req", "-x509", "-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256", "-nodes", "-days", "2"]
    if not (folder / "ca.pem").exists():
        own = ["-subj", "/CN=ca", "-addext", "keyUsage=keyCertSign", "-keyout", "ca.key", "-out", "ca.pem"]
        subprocess.run([*new, *own], cwd=folder, check=True, capture_output=True)
    own = ["-subj", f"/CN={name}", "-addext", f"subjectAltName={hosts}", "-addext", "basicConstraints=CA:FALSE"]
    own += ["-CA", "ca.pem", "-CAkey", "ca.key", "-keyout", f"{name}.key", "-out", f"{name}.pem"]
    subprocess.run([*new, *own], cwd=folder, check=True, capture_output=True)
