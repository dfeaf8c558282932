//! Pages of a list.

/// Entries on a page by default: more than a screen.
const PAGE: u32 = 50;

/// Most entries on a page: half a MiB of JSON.
const PAGE_MAX: u32 = 1_000;

/// The size of a page for which a client asked, or did not.
pub fn page_size(limit: Option<u32>) -> u32 {
    limit.unwrap_or(PAGE).clamp(1, PAGE_MAX)
}

/// Reads a page of the size that a client asked for. `read` gets how many entries to read at most. Returns them, and
/// the cursor of the last one if more follow.
pub async fn page<T, C, E, F: Future<Output = Result<Vec<T>, E>>>(
    limit: Option<u32>,
    read: impl FnOnce(u32) -> F,
    cursor: impl FnOnce(&T) -> C,
) -> Result<(Vec<T>, Option<C>), E> {
    let limit = page_size(limit);
    let mut entries = read(limit + 1).await?;
    let has_more = entries.len() > limit as usize;
    entries.truncate(limit as usize);
    let next = entries.last().filter(|_| has_more).map(cursor);
    Ok((entries, next))
}
