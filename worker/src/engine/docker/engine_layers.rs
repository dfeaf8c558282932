//! [`Layers`] of a Docker Engine.

use super::DockerEngine;
use crate::engine::layers::Layers;

impl Layers for DockerEngine {}
