//! Presigns S3 requests with AWS Signature Version 4. The signer of `object_store` refuses to sign `Content-Length`,
//! and without that header the address of an upload would have no size limit.

use std::fmt::Write as _;
use std::time::Duration;

use hmac::{Hmac, KeyInit as _, Mac as _};
use http::Method;
use jiff::Timestamp;
use longshore_protocol::http::percent_encoded;
use object_store::aws::AwsCredential;
use reqwest::Url;
use sha2::{Digest as _, Sha256};

const ALGORITHM: &str = "AWS4-HMAC-SHA256";

/// The only request that a signed address allows.
pub(super) struct Allowed<'a> {
    pub(super) method: Method,
    /// The object's URL. Its query is ignored.
    pub(super) object: &'a Url,
    pub(super) query: &'a [(&'a str, &'a str)],
    /// The exact size of the request's body, if it has one.
    pub(super) body_bytes: Option<u64>,
    pub(super) from: Timestamp,
    pub(super) lifetime: Duration,
}

/// Returns the URL with which anybody can make the request.
pub(super) fn presign(request: &Allowed<'_>, credential: &AwsCredential, region: &str) -> String {
    let Allowed { method, object, .. } = request;
    let time = request.from.strftime("%Y%m%dT%H%M%SZ").to_string();
    let scope = format!("{}/{region}/s3/aws4_request", request.from.strftime("%Y%m%d"));
    let name = object.host_str().unwrap_or_default();
    let host = object.port().map_or_else(|| name.to_owned(), |port| format!("{name}:{port}"));
    let (header_names, headers) = match request.body_bytes {
        Some(bytes) => ("content-length;host", format!("content-length:{bytes}\nhost:{host}\n")),
        None => ("host", format!("host:{host}\n")),
    };

    let signer = format!("{}/{scope}", credential.key_id);
    let seconds = request.lifetime.as_secs().to_string();
    let mut query = vec![
        ("X-Amz-Algorithm", ALGORITHM),
        ("X-Amz-Credential", &signer),
        ("X-Amz-Date", &time),
        ("X-Amz-Expires", &seconds),
        ("X-Amz-SignedHeaders", header_names),
    ];
    query.extend(credential.token.as_deref().map(|token| ("X-Amz-Security-Token", token)));
    query.extend(request.query);
    query.sort_unstable();
    let query: Vec<_> = query.into_iter().map(|(name, value)| format!("{name}={}", percent_encoded(value))).collect();
    let query = query.join("&");

    let path = object.path();
    let canonical = format!("{method}\n{path}\n{query}\n{headers}\n{header_names}\nUNSIGNED-PAYLOAD");
    let signed_text = format!("{ALGORITHM}\n{time}\n{scope}\n{}", hex(&Sha256::digest(canonical)));
    let secret = format!("AWS4{}", credential.secret_key).into_bytes();
    let key = scope.split('/').fold(secret, |key, part| hmac(&key, part));
    let signature = hex(&hmac(&key, &signed_text));
    format!("{}://{host}{path}?{query}&X-Amz-Signature={signature}", object.scheme())
}

fn hmac(key: &[u8], text: &str) -> Vec<u8> {
    let mut mac = Hmac::<Sha256>::new_from_slice(key).expect("HMAC takes keys of any length");
    mac.update(text.as_bytes());
    mac.finalize().into_bytes().to_vec()
}

fn hex(bytes: &[u8]) -> String {
    bytes.iter().fold(String::new(), |mut text, byte| {
        let _ = write!(text, "{byte:02x}");
        text
    })
}

#[cfg(test)]
mod tests {
    use object_store::aws::AmazonS3Builder;
    use object_store::signer::{SignedUrlOptions, Signer as _};

    use super::*;
    use crate::blobs::bucket_http::Connector;

    fn signature(url: &Url) -> String {
        parameter(url, "X-Amz-Signature")
    }

    fn parameter(url: &Url, name: &str) -> String {
        url.query_pairs().find(|(found, _)| found == name).unwrap().1.into_owned()
    }

    #[test]
    fn the_example_in_the_manual_of_s3_gets_its_signature() {
        let credential = AwsCredential {
            key_id: "AKIAIOSFODNN7EXAMPLE".to_owned(),
            secret_key: "wJalrXUtnFEMI/K7MDENG/bPxRfiCYEXAMPLEKEY".to_owned(),
            token: None,
        };
        let request = Allowed {
            method: Method::GET,
            object: &"https://examplebucket.s3.amazonaws.com/test.txt".parse().unwrap(),
            query: &[],
            body_bytes: None,
            from: "2013-05-24T00:00:00Z".parse().unwrap(),
            lifetime: Duration::from_hours(24),
        };
        let signed = presign(&request, &credential, "us-east-1").parse().unwrap();
        assert_eq!(signature(&signed), "aeeed9bbccd4d02ee5c0109b86d86835f995330da4c265957d157751f604d404");
    }

    #[tokio::test]
    async fn a_session_token_a_port_and_odd_characters_are_signed_as_object_store_signs_them() {
        let builder = AmazonS3Builder::new().with_bucket_name("ci").with_region("eu-west-1");
        let builder = builder.with_access_key_id("id").with_secret_access_key("secret").with_token("a+b/c=");
        let builder =
            builder.with_endpoint("http://127.0.0.1:9000").with_http_connector(Connector::new(false).unwrap());
        let store = builder.build().unwrap();
        let query = [("uploadId", "x y+z/="), ("partNumber", "7")];
        let lifetime = Duration::from_mins(10);
        let options = SignedUrlOptions::default().with_query(query);
        let theirs = store.signed_url_opts(Method::PUT, &"my fleet+ü/ab".into(), lifetime, &options).await.unwrap();

        let from = parameter(&theirs, "X-Amz-Date").parse().unwrap();
        let request = Allowed { method: Method::PUT, object: &theirs, query: &query, body_bytes: None, from, lifetime };
        let ours = presign(&request, &store.credentials().get_credential().await.unwrap(), "eu-west-1");
        assert_eq!(signature(&ours.parse().unwrap()), signature(&theirs));
    }
}
