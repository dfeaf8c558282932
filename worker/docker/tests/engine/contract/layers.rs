//! Tests exporting a snapshot's layers from an Engine, and loading them again.

use std::io::Read as _;

use longshore_engine::layers::{Digest, LayerPiece, Layered, Load, Route};
use longshore_engine::{Engine, EngineError};
use longshore_protocol::SnapshotId;
use tokio::sync::mpsc;

use crate::contract::bench::{Bench, IMAGE};

/// A snapshot that is no longer on its Engine.
struct Taken {
    image: Layered,
    tars: Vec<Vec<u8>>,
    route: Route,
}

impl Taken {
    async fn from<E: Engine>(bench: &Bench<E>, snapshot: &SnapshotId, route: Route) -> Self {
        let image = bench.engine.find_image(snapshot.as_str()).await.unwrap().unwrap();
        let mut tars = Vec::new();
        for mut reader in bench.engine.read_layers(&image, route, &bench.duty.dir).await.unwrap() {
            let mut tar = Vec::new();
            reader.read_to_end(&mut tar).unwrap();
            tars.push(tar);
        }
        assert_eq!(tars.iter().map(|tar| Digest::of(tar)).collect::<Vec<_>>(), image.layers);
        bench.engine.remove_snapshot(snapshot).await.unwrap();
        Self { image, tars, route }
    }

    /// Returns how many layers were sent.
    async fn load<E: Engine>(
        &self,
        bench: &Bench<E>,
        snapshot: &SnapshotId,
        hints: &[String],
        end: Option<LayerPiece>,
    ) -> Result<usize, EngineError> {
        let Layered { layers, config, .. } = &self.image;
        let present = bench.engine.layers_present(layers, hints, self.route).await?;
        let missing = &self.tars[present.count..];
        let (sender, pieces) = mpsc::channel(2 * missing.len() + 1);
        let both = |tar: &Vec<u8>| [LayerPiece::Begin(tar.len() as u64), LayerPiece::Data(tar.clone().into())];
        missing.iter().flat_map(both).chain(end).for_each(move |piece| sender.try_send(piece).unwrap());
        let load = Load { snapshot, config, layers, present: &present, scratch: &bench.duty.dir };
        bench.engine.load(load, pieces).await.map(|()| missing.len())
    }
}

pub async fn p23_a_snapshot_is_loaded_from_the_layers_that_the_engine_lacks<E: Engine>(bench: Bench<E>) {
    let parent = bench.committed(&format!("echo {} > /gone; echo one > /kept", bench.fence())).await;
    for route in [Route::Quick, Route::Slow] {
        let spec = bench.spec_on(parent.as_str(), "rm /gone; echo two >> /kept");
        let child = bench.snapshot();
        assert_eq!(bench.run(&spec).await.code(), 0);
        bench.engine.commit(&spec.name, &child).await.unwrap();
        bench.engine.destroy(&spec.name).await.unwrap();
        let taken = Taken::from(&bench, &child, route).await;
        let hints = [IMAGE.to_owned(), child.to_string(), parent.to_string()];
        assert_eq!(taken.load(&bench, &child, &hints, Some(LayerPiece::End)).await.unwrap(), 1, "{route:?}");

        let loaded = bench.engine.find_image(child.as_str()).await.unwrap().unwrap();
        assert_eq!((loaded.image.hash, &loaded.config), (taken.image.image.hash, &taken.image.config));
        let spec = bench.spec_on(child.as_str(), "cat /kept; cat /gone || true");
        assert_eq!(bench.run(&spec).await.text(), "one\ntwo\n");
        bench.engine.destroy(&spec.name).await.unwrap();
        bench.engine.remove_snapshot(&child).await.unwrap();
        assert_eq!(bench.engine.find_image(&loaded.image.id.0).await.unwrap(), None, "nothing dangles");
    }
    bench.clean().await;
}

pub async fn p23_a_broken_or_damaged_load_makes_no_snapshot<E: Engine>(bench: Bench<E>) {
    let snapshot = bench.committed(&format!("echo {} > /file", bench.fence())).await;
    let mut taken = Taken::from(&bench, &snapshot, Route::Quick).await;
    let hints = [IMAGE.to_owned()];
    taken.load(&bench, &snapshot, &hints, None).await.unwrap_err();
    taken.tars.last_mut().unwrap()[0] ^= 1;
    taken.load(&bench, &snapshot, &hints, Some(LayerPiece::End)).await.unwrap_err();
    assert_eq!(bench.snapshots().await, []);
    bench.clean().await;
}

pub async fn p24_an_image_is_found_without_a_pull<E: Engine>(bench: Bench<E>) {
    let image = bench.engine.ensure_image(IMAGE).await.unwrap();
    assert_eq!(bench.engine.find_image(IMAGE.trim_end_matches(":latest")).await.unwrap().unwrap().image, image);
    for absent in ["longshore-test/absent", "no reference"] {
        assert_eq!(bench.engine.find_image(absent).await.unwrap(), None);
    }
    bench.clean().await;
}

pub async fn p27_snapshots_are_described_in_the_order_of_their_use<E: Engine>(bench: Bench<E>) {
    let first = bench.committed(&format!("echo {} > /file", bench.fence())).await;
    let second = bench.committed(&format!("echo {} > /file", bench.fence())).await;
    bench.engine.touch_snapshot(&first).await.unwrap();
    bench.engine.touch_snapshot(&bench.snapshot()).await.unwrap();
    let mut found = bench.engine.describe_snapshots().await.unwrap();
    found.retain(|info| info.id.owner() == first.owner());
    assert!(found.iter().all(|info| info.used_at_ms > 0), "{found:?}");
    // The containerd store and Podman do not record when an image was tagged.
    let is_by_age = matches!(bench.engine.info().await.unwrap().storage_driver.as_str(), "overlayfs" | "overlay");
    let expected = if is_by_age { [first, second] } else { [second, first] };
    assert_eq!(found.into_iter().map(|info| info.id).collect::<Vec<_>>(), expected);
    bench.clean().await;
}
