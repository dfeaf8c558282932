//! Tests finding and pulling images. Building images is tested in [`host_caches`](super::host_caches).

use longshore_engine::{Engine, EngineError, ErrorClass};

use crate::contract::bench::{Bench, IMAGE};

pub async fn an_image_keeps_its_id<E: Engine>(bench: Bench<E>) {
    let image = bench.begun().await.ensure_image(IMAGE).await.unwrap();
    assert!(image.id.0.starts_with("sha256:"), "{image:?}");
    // A reference without a tag means `latest`, and an id is a reference too.
    assert_eq!(bench.engine.ensure_image("longshore-test/busybox").await.unwrap(), image);
    assert_eq!(bench.engine.ensure_image(&image.id.0).await.unwrap(), image);
    bench.clean().await;
}

pub async fn an_unknown_image_is_the_requests_fault<E: Engine>(bench: Bench<E>) {
    let id = format!("sha256:{}", "0f".repeat(32));
    let error = bench.begun().await.ensure_image(&id).await.unwrap_err();
    assert!(matches!(&error, EngineError::NoImage { reference, .. } if *reference == id), "{error:?}");
    assert_eq!(error.class(), ErrorClass::Request);
    let spec = bench.spec_on(bench.snapshot().as_str(), "true");
    let error = bench.begun().await.create(&spec).await.unwrap_err();
    assert!(matches!(error, EngineError::NoImage { .. }), "{error:?}");
    assert_eq!(bench.containers().await, []);
    bench.clean().await;
}
