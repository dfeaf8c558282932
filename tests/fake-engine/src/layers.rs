//! The layers of fake images.

use longshore_worker::engine::layers::Layers;

use crate::FakeEngine;

impl Layers for FakeEngine {}
