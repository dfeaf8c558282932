//! Network namespaces that are kept ready for new containers: creating a namespace takes half of a container's start
//! time (`docs/internals/decisions/namespaces.md`).
//!
//! Each namespace is held by a small container of the worker, `longshore.<worker>.net.<n>`, in which a supervisor waits
//! and nothing ever runs. A step's container uses the namespace from its creation to its removal, parked time included,
//! and no other container joins meanwhile. All containers that ever join one namespace belong to one tenant. A
//! namespace is reused only if the last container was cleaned and left no socket in it; in any doubt it is removed, and
//! a new one is made.
//!
//! Nobody waits for a namespace: a container that finds none gets its own.
//!
//! 1. [`pool`] gives namespaces to containers, and takes them back;
//! 2. [`upkeep`] adopts, makes and removes them in the background, one at a time;
//! 3. [`holder`] is one of their containers, [`sockets`] what the kernel shows of its namespace, and [`record`] what
//!    must be known of it after the worker was killed.

mod holder;
mod pool;
mod record;
mod sockets;
mod upkeep;

pub(crate) use self::pool::Namespaces;
