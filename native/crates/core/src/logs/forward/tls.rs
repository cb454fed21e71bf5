//! The TLS client of the log drivers and of probes.

use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::crypto::{self, WebPkiSupportedAlgorithms};
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer, ServerName, UnixTime};
use rustls::{
    ClientConfig, ClientConnection, DigitallySignedStruct, Error, RootCertStore, SignatureScheme,
    StreamOwned, client, server,
};
use shoal_protocol::log_forward::Tls;
use std::io;
use std::net::TcpStream;
use std::path::Path;
use std::sync::Arc;

pub type TlsStream = StreamOwned<ClientConnection, TcpStream>;

/// The certificate bundles of Debian, Red Hat and SUSE.
const HOST_BUNDLES: [&str; 3] = [
    "/etc/ssl/certs/ca-certificates.crt",
    "/etc/pki/tls/certs/ca-bundle.crt",
    "/etc/ssl/ca-bundle.pem",
];

pub fn handshake(mut socket: TcpStream, host: &str, tls: &Tls) -> io::Result<TlsStream> {
    let name = ServerName::try_from(host.to_owned()).map_err(io::Error::other)?;
    let config = Arc::new(client_config(tls)?);
    let mut connection = ClientConnection::new(config, name).map_err(io::Error::other)?;
    while connection.is_handshaking() {
        connection
            .complete_io(&mut socket)
            .map_err(|error| io::Error::other(format!("TLS handshake with {host}: {error}")))?;
    }
    Ok(StreamOwned::new(connection, socket))
}

/// Reads the files on every call, so that a new connection uses renewed certificates.
pub(super) fn client_config(tls: &Tls) -> io::Result<ClientConfig> {
    // The alternative with post-quantum key exchange needs a second cryptography library.
    #[allow(deprecated)]
    let provider = crypto::ring::default_provider();
    let verifier = Verifier {
        trusted: (!tls.skip_verify).then(|| read_trusted(tls)).transpose()?,
        algorithms: provider.signature_verification_algorithms,
    };
    let builder = ClientConfig::builder_with_provider(Arc::new(provider))
        .with_safe_default_protocol_versions()
        .map_err(io::Error::other)?
        .dangerous()
        .with_custom_certificate_verifier(Arc::new(verifier));
    let (Some(cert_file), Some(key_file)) = (&tls.cert_file, &tls.key_file) else {
        return Ok(builder.with_no_client_auth());
    };
    let key =
        PrivateKeyDer::from_pem_file(key_file).map_err(|error| read_error(key_file, error))?;
    builder
        .with_client_auth_cert(read_certificates(cert_file)?, key)
        .map_err(|error| read_error(cert_file, error))
}

fn read_trusted(tls: &Tls) -> io::Result<Vec<CertificateDer<'static>>> {
    let bundle = HOST_BUNDLES.iter().find(|path| Path::new(path).exists());
    let mut trusted = Vec::new();
    for path in tls.ca_file.as_deref().into_iter().chain(bundle.copied()) {
        trusted.extend(read_certificates(path)?);
    }
    Ok(trusted)
}

fn read_certificates(path: &str) -> io::Result<Vec<CertificateDer<'static>>> {
    match CertificateDer::pem_file_iter(path).and_then(Iterator::collect::<Result<Vec<_>, _>>) {
        Ok(certificates) if certificates.is_empty() => {
            Err(read_error(path, "no certificate found"))
        }
        result => result.map_err(|error| read_error(path, error)),
    }
}

fn read_error(path: &str, reason: impl std::fmt::Display) -> io::Error {
    io::Error::other(format!("reading {path}: {reason}"))
}

#[derive(Debug)]
struct Verifier {
    /// `None` accepts any certificate.
    trusted: Option<Vec<CertificateDer<'static>>>,
    algorithms: WebPkiSupportedAlgorithms,
}

impl ServerCertVerifier for Verifier {
    fn verify_server_cert(
        &self,
        certificate: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        name: &ServerName<'_>,
        _ocsp: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        let Some(trusted) = &self.trusted else {
            return Ok(ServerCertVerified::assertion());
        };
        let parsed = server::ParsedCertificate::try_from(certificate)?;
        // A self-signed certificate that is itself trusted needs no chain, as in Docker.
        if !trusted.contains(certificate) {
            let mut roots = RootCertStore::empty();
            roots.add_parsable_certificates(trusted.iter().cloned());
            let algorithms = self.algorithms.all;
            client::verify_server_cert_signed_by_trust_anchor(
                &parsed,
                &roots,
                intermediates,
                now,
                algorithms,
            )?;
        }
        client::verify_server_name(&parsed, name)?;
        Ok(ServerCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        if self.trusted.is_none() {
            return Ok(HandshakeSignatureValid::assertion());
        }
        crypto::verify_tls12_signature(message, certificate, signature, &self.algorithms)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        if self.trusted.is_none() {
            return Ok(HandshakeSignatureValid::assertion());
        }
        crypto::verify_tls13_signature(message, certificate, signature, &self.algorithms)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.algorithms.supported_schemes()
    }
}
