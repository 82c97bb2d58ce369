//! TLS on the client port.

use std::net::SocketAddr;

use client::{Builder, Client};
use tls::{CertificateAndKey, Connector, Pem};
use tokio::net::TcpStream;

use super::{Files, Nodes, assert_mentions, pem};
use crate::support::{page, until};

async fn presents(address: SocketAddr, connector: &Connector, name: &str, certificate: &Pem) -> bool {
    let stream = connector.connect(name, TcpStream::connect(address).await.unwrap()).await.unwrap();
    stream.get_ref().1.peer_certificates().unwrap() == certificate.certificates().unwrap()
}

#[tokio::test(flavor = "multi_thread")]
async fn callers_are_verified_and_errors_are_explained() {
    let files = Files::new();
    let nodes = Nodes::start(&files, 1, &[("tls.client_certificates", "required")]).await;
    let address = nodes.first().to_string();
    let status =
        async |builder: Builder| builder.endpoints([&address]).attempts_max(1).connect_lazy()?.cluster_status().await;
    assert_eq!(status(files.operator(&[])).await.unwrap().warnings, [""; 0]);

    let other_ca = files.public.ca_certificate_and_key().unwrap().certificate;
    let foreign = files.public.issue_client_certificate("operator").unwrap();
    let refused: [(Builder, &[&str]); 7] = [
        (Client::builder(), &["only TLS", "https://"]),
        (files.operator(&[("ca", Some(&other_ca))]), &["TLS with 127.0.0.1", "`ca` of", "changed", "bosingak setup"]),
        (files.operator(&[("certificate", None), ("private_key", None)]), &["client certificate", "UNAUTHENTICATED"]),
        (
            files.operator(&[("certificate", Some(&foreign.certificate)), ("private_key", Some(&foreign.private_key))]),
            &["no connection"],
        ),
        (files.operator(&[("private_key", Some(&foreign.private_key))]), &["does not match `private_key`"]),
        (files.operator(&[("api_key", None)]), &["no authorization"]),
        (files.operator(&[]).endpoints([format!("http://{address}")]), &["is not https://"]),
    ];
    for (builder, said) in refused {
        assert_mentions(status(builder).await.unwrap_err(), said);
    }
    let untrusted = status(files.operator(&[("ca", Some(&other_ca))])).await.unwrap_err();
    assert_eq!(untrusted.disconnect_cause(), Some(client::DisconnectCause::TlsHandshake));

    // A call that needs no API key needs no client certificate either. This check uses HTTP/1.1.
    let config = rustls::ClientConfig::builder_with_provider(tls::crypto_provider())
        .with_safe_default_protocol_versions()
        .unwrap();
    let config = config.with_root_certificates(files.folder.ca().root_store().unwrap()).with_no_client_auth();
    let browser = reqwest::Client::builder().no_proxy().tls_backend_preconfigured(config).build().unwrap();
    for (scheme, code) in [("https", 200), ("http", 400)] {
        assert_eq!(browser.get(format!("{scheme}://{address}/problems")).send().await.unwrap().status(), code);
    }

    let metrics = page(nodes.servers[0].addresses().admin, "/metrics").await;
    for (file, years) in [("tls.certificate_file", 10.0), ("tls.public_certificate_file", 10.0), ("tls.ca_file", 30.0)]
    {
        let line = metrics
            .lines()
            .find(|line| line.starts_with("bosingak_certificate_remaining_seconds") && line.contains(file));
        let seconds: f64 = line.unwrap().rsplit(' ').next().unwrap().parse().unwrap();
        assert_eq!((seconds / 31_557_600.0).round(), years, "{file}");
    }
    nodes.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_public_certificate_is_chosen_by_name_and_renewed_without_a_restart() {
    let mut files = Files::new();
    let nodes = Nodes::start(&files, 1, &[]).await;
    let (port, ca) = (nodes.first(), files.public.ca_certificate_and_key().unwrap().certificate);
    let (outside, inside) = (Connector::new(Some(&Pem::new("", &ca)), None).unwrap(), files.connector(None));
    let builder = files.operator(&[("ca", Some(&ca))]).endpoints([format!("localhost:{}", port.port())]);
    let client = builder.attempts_max(1).connect().await.unwrap();
    // A leader hint is an IP address, which the public certificate does not cover.
    client.cluster_status_of(&nodes.members[0].client_endpoint).await.unwrap();

    let old = pem(&files.path("public.pem"));
    files.install("public", &CertificateAndKey { private_key: files.public_pair().private_key, ..files.public_pair() });
    let warning = until(async || client.cluster_status().await.unwrap().warnings.pop()).await;
    assert_mentions(warning, &["node 1: ", "public.pem", "does not match", "public.key"]);
    assert!(presents(port, &outside, "localhost", &old).await);

    // The node's own certificate is renewed although the public one is invalid.
    files.folder.write_node_certificate(1, &["127.0.0.1".into()], true).unwrap();
    let own = pem(&files.path("node-1/node.pem"));
    until(async || presents(port, &inside, "127.0.0.1", &own).await.then_some(())).await;

    files.install("public", &files.public_pair());
    let new = pem(&files.path("public.pem"));
    until(async || presents(port, &outside, "localhost", &new).await.then_some(())).await;
    assert!(presents(port, &inside, "127.0.0.1", &own).await);
    assert_eq!(client.cluster_status().await.unwrap().warnings, [""; 0]);
    nodes.stop().await;
}
