//! RabbitMQ behind TLS, as at most providers; the coordinator behind a proxy with TLS.

use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::Arc;

use longshore_test_kit::services;
use tokio::net::{TcpListener, TcpStream};
use tokio_rustls::TlsAcceptor;
use tokio_rustls::rustls::ServerConfig;
use tokio_rustls::rustls::pki_types::pem::PemObject as _;
use tokio_rustls::rustls::pki_types::{CertificateDer, PrivateKeyDer};

use crate::harness::{Sandbox, finish, stdout};

#[test]
fn a_broker_is_reached_by_tls_if_its_certificate_is_trusted() {
    let sandbox = Sandbox::new();
    let certificate = sandbox.path("certificate.pem");
    let key = sandbox.path("key.pem");
    make_certificate(&certificate, &key);
    let broker = services::env("LONGSHORE_TEST_AMQP");
    let (user, plain) = broker.strip_prefix("amqp://").unwrap().split_once('@').unwrap();

    let runtime = tokio::runtime::Runtime::new().unwrap();
    let listener = runtime.block_on(TcpListener::bind("127.0.0.1:0")).unwrap();
    let port = listener.local_addr().unwrap().port();
    runtime.spawn(decrypt(listener, acceptor(&certificate, &key), plain.to_owned()));

    let doctor = |host: &str, trusted: Option<&Path>| {
        let mut command = sandbox.longshore(&["doctor", "--amqp", &format!("amqps://{user}@{host}:{port}")]);
        command.envs(trusted.map(|file| ("SSL_CERT_FILE", file)));
        stdout(&finish(command))
    };
    let trusted = doctor("localhost", Some(&certificate));
    assert!(trusted.contains(&format!("at amqps://localhost:{port}")) && trusted.contains("✓ RabbitMQ"), "{trusted}");
    let unknown = doctor("localhost", None);
    assert!(unknown.contains("invalid peer certificate: UnknownIssuer"), "{unknown}");
    assert!(unknown.contains("SSL_CERT_FILE"), "{unknown}");
    let other_name = doctor("127.0.0.1", Some(&certificate));
    assert!(other_name.contains("certificate not valid for name \"127.0.0.1\""), "{other_name}");
    let not_encrypted = finish(sandbox.longshore(&["doctor", "--amqp", &format!("amqps://{user}@{plain}")]));
    assert!(stdout(&not_encrypted).contains("this port does not speak TLS"), "{}", stdout(&not_encrypted));
}

/// Returns an `https://` address that leads to a coordinator, and the certificate to trust.
pub fn behind_tls(runtime: &tokio::runtime::Runtime, sandbox: &Sandbox, coordinator: &str) -> (String, PathBuf) {
    let certificate = sandbox.path("certificate.pem");
    let key = sandbox.path("key.pem");
    make_certificate(&certificate, &key);
    let listener = runtime.block_on(TcpListener::bind("127.0.0.1:0")).unwrap();
    let address = format!("https://localhost:{}", listener.local_addr().unwrap().port());
    runtime.spawn(decrypt(listener, acceptor(&certificate, &key), coordinator.replace("http://", "")));
    (address, certificate)
}

/// Signs a certificate for `localhost` with its own key.
fn make_certificate(certificate: &Path, key: &Path) {
    let mut openssl = Command::new("openssl");
    openssl.args(["req", "-x509", "-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:prime256v1", "-nodes"]);
    openssl.args(["-subj", "/CN=of this test", "-addext", "subjectAltName=DNS:localhost"]);
    openssl.args(["-addext", "basicConstraints=critical,CA:FALSE", "-days", "2"]);
    let made = openssl.arg("-out").arg(certificate).arg("-keyout").arg(key).output().unwrap();
    assert!(made.status.success(), "{}", String::from_utf8_lossy(&made.stderr));
}

fn acceptor(certificate: &Path, key: &Path) -> TlsAcceptor {
    let config = ServerConfig::builder_with_provider(longshore_protocol::tls::provider());
    let config = config.with_safe_default_protocol_versions().unwrap().with_no_client_auth();
    let chain = vec![CertificateDer::from_pem_file(certificate).unwrap()];
    let config = config.with_single_cert(chain, PrivateKeyDer::from_pem_file(key).unwrap()).unwrap();
    TlsAcceptor::from(Arc::new(config))
}

/// Passes the content of encrypted connections on to `plain`.
async fn decrypt(listener: TcpListener, acceptor: TlsAcceptor, plain: String) {
    loop {
        let (stream, _) = listener.accept().await.unwrap();
        // Clients that do not trust the certificate leave during the handshake.
        let Ok(mut stream) = acceptor.accept(stream).await else { continue };
        let mut broker = TcpStream::connect(&plain).await.unwrap();
        tokio::spawn(async move { tokio::io::copy_bidirectional(&mut stream, &mut broker).await });
    }
}
