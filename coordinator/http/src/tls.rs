//! TLS: reloads the coordinator's certificate when its files change, and verifies the leader's certificate.

use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use longshore_protocol::tls::provider;
use parking_lot::Mutex;
use tokio_rustls::TlsAcceptor;
use tokio_rustls::rustls::client::WebPkiServerVerifier;
use tokio_rustls::rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use tokio_rustls::rustls::crypto::{CryptoProvider, verify_tls12_signature, verify_tls13_signature};
use tokio_rustls::rustls::pki_types::pem::PemObject as _;
use tokio_rustls::rustls::pki_types::{CertificateDer, PrivateKeyDer, ServerName, UnixTime};
use tokio_rustls::rustls::server::{ClientHello, ResolvesServerCert};
use tokio_rustls::rustls::sign::CertifiedKey;
use tokio_rustls::rustls::{
    CertificateError, ClientConfig, DigitallySignedStruct, Error, ServerConfig, SignatureScheme,
};

/// A certificate with its key.
#[derive(Debug)]
pub struct Certificate {
    /// The chain and the key, in PEM.
    files: [PathBuf; 2],
    read: Mutex<Loaded>,
}

#[derive(Debug)]
struct Loaded {
    /// Each file's inode, size and change time at the last attempt to load them.
    stamps: [Option<Stamp>; 2],
    current: Arc<CertifiedKey>,
    /// The previous certificate is still trusted, because other coordinators may not have loaded the new files yet.
    previous: Arc<CertifiedKey>,
}

/// A file's inode, size and change time. Together they detect a replaced file, a rewritten file and a changed symlink.
type Stamp = (u64, u64, i64, i64);

impl Certificate {
    /// Loads a certificate chain and its key. The error is a message for the user.
    pub fn open(chain: &Path, key: &Path) -> Result<Arc<Self>, String> {
        let files = [chain.to_owned(), key.to_owned()];
        let stamps = stamps(&files);
        let current = read(&files)?;
        Ok(Arc::new(Self { files, read: Mutex::new(Loaded { stamps, previous: Arc::clone(&current), current }) }))
    }

    /// Reloads changed files, and returns the current and the previous certificate. Unusable files are ignored, for
    /// example when only one of the two has been replaced so far.
    fn newest(&self) -> [Arc<CertifiedKey>; 2] {
        let mut known = self.read.lock();
        let stamps = stamps(&self.files);
        if std::mem::replace(&mut known.stamps, stamps) != stamps {
            match read(&self.files) {
                Ok(new) if new.cert == known.current.cert => {}
                Ok(new) => {
                    tracing::info!("serving a new TLS certificate");
                    known.previous = std::mem::replace(&mut known.current, new);
                }
                Err(reason) => tracing::warn!(reason, "cannot load the new TLS certificate; keeping the current one"),
            }
        }
        [Arc::clone(&known.current), Arc::clone(&known.previous)]
    }

    pub(crate) fn acceptor(self: Arc<Self>) -> TlsAcceptor {
        let config = ServerConfig::builder_with_provider(provider()).with_safe_default_protocol_versions();
        Arc::new(config.expect("ring has the default versions").with_no_client_auth().with_cert_resolver(self)).into()
    }
}

impl ResolvesServerCert for Certificate {
    fn resolve(&self, _: ClientHello<'_>) -> Option<Arc<CertifiedKey>> {
        self.newest().into_iter().next()
    }
}

fn stamps(files: &[PathBuf; 2]) -> [Option<Stamp>; 2] {
    files.each_ref().map(|file| file.metadata().ok().map(|it| (it.ino(), it.size(), it.ctime(), it.ctime_nsec())))
}

fn read([chain, key]: &[PathBuf; 2]) -> Result<Arc<CertifiedKey>, String> {
    let text = |file: &Path| {
        let bytes = std::fs::read(file).map_err(|error| format!("{} cannot be read: {error}", file.display()))?;
        longshore_protocol::encoding::decode(bytes)
            .map_err(|_| format!("{} is not text; it must be PEM", file.display()))
    };
    let certificates = CertificateDer::pem_slice_iter(text(chain)?.as_bytes()).collect::<Result<Vec<_>, _>>();
    let certificates = certificates.ok().filter(|all| !all.is_empty());
    let certificates = certificates.ok_or_else(|| format!("{} has no certificate in PEM", chain.display()))?;
    // The parser's error is not shown, because it may quote a line of the key.
    let no_key = |_| format!("{} has no private key in PEM, or one with a password", key.display());
    let private = PrivateKeyDer::from_pem_slice(text(key)?.as_bytes()).map_err(no_key)?;
    CertifiedKey::from_der(certificates, private, &provider()).map(Arc::new).map_err(|error| match error {
        Error::InconsistentKeys(_) => {
            format!("{} is not the key of the first certificate in {}", key.display(), chain.display())
        }
        error => format!("{} and {} cannot be used: {error}", chain.display(), key.display()),
    })
}

/// The TLS settings for requests to the leader. The leader may present the same certificate as this coordinator, which
/// suits pods whose addresses are in no certificate. Otherwise it needs a certificate for its address from a
/// certificate authority that this system trusts.
pub(crate) fn for_the_leader(own: Option<Arc<Certificate>>) -> ClientConfig {
    let authorities = longshore_protocol::tls::authorities(&[]).ok();
    let usual =
        authorities.and_then(|all| WebPkiServerVerifier::builder_with_provider(Arc::new(all), provider()).build().ok());
    let config = ClientConfig::builder_with_provider(provider()).with_safe_default_protocol_versions();
    let config = config.expect("ring has the default versions").dangerous();
    config
        .with_custom_certificate_verifier(Arc::new(LeaderVerifier { own, usual, provider: provider() }))
        .with_no_client_auth()
}

#[derive(Debug)]
struct LeaderVerifier {
    own: Option<Arc<Certificate>>,
    usual: Option<Arc<WebPkiServerVerifier>>,
    provider: Arc<CryptoProvider>,
}

/// The handshake signatures are always verified. They prove that the server has the certificate's private key.
impl ServerCertVerifier for LeaderVerifier {
    fn verify_server_cert(
        &self,
        shown: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        name: &ServerName<'_>,
        ocsp: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        if self.own.iter().flat_map(|own| own.newest()).any(|own| own.cert.first().is_some_and(|own| own == shown)) {
            return Ok(ServerCertVerified::assertion());
        }
        self.usual.as_ref().ok_or(CertificateError::UnknownIssuer)?.verify_server_cert(
            shown,
            intermediates,
            name,
            ocsp,
            now,
        )
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        shown: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        verify_tls12_signature(message, shown, signed, &self.provider.signature_verification_algorithms)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        shown: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        verify_tls13_signature(message, shown, signed, &self.provider.signature_verification_algorithms)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.provider.signature_verification_algorithms.supported_schemes()
    }
}
