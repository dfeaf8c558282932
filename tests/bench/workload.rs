//! The program that the benchmark's steps run. It is static, so that no shell and no dynamic linker is measured. The
//! benchmark compiles it with `rustc` alone: it is not a target of the workspace.
//!
//! ```text
//! workload stamp                prints the time of its first instruction and of its end
//! workload spew BYTES           prints lines of 100 bytes
//! workload numbers COUNT        prints the numbers from 1 to COUNT, one on each line
//! workload count SECONDS        prints numbered lines of 100 bytes as fast as possible, then the number of bytes to
//!                               stderr
//! workload burn SECONDS         writes the same to /dev/null
//! workload beat SECONDS [MS]    prints the time, in ms since 1970, every MS (500) and before it ends
//! workload tree DIR FILES BYTES writes FILES files of BYTES in total into DIR
//! ```

use std::fs;
use std::io::{self, Write};
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

fn main() -> io::Result<()> {
    // Read the clock before anything else. The benchmarks call this moment the "first instruction".
    let first = now_ns();
    let args: Vec<String> = std::env::args().collect();
    let number = |at: usize| args.get(at).and_then(|text| text.parse::<usize>().ok()).unwrap_or(0);
    match args.get(1).map(String::as_str) {
        Some("stamp") => writeln!(io::stdout(), "{first} {}", now_ns()),
        Some("spew") => spew(number(2)),
        Some("numbers") => numbers(number(2)),
        Some("count") => {
            let bytes = count(Duration::from_secs(number(2) as u64), &mut io::stdout().lock())?;
            writeln!(io::stderr(), "printed {bytes}")
        }
        Some("burn") => {
            let mut nothing = fs::OpenOptions::new().write(true).open("/dev/null")?;
            count(Duration::from_secs(number(2) as u64), &mut nothing).map(drop)
        }
        Some("beat") => beat(Duration::from_secs(number(2) as u64), args.get(3).map_or(500, |_| number(3) as u64)),
        Some("tree") => tree(&args[2], number(3), number(4)),
        _ => Err(io::Error::other(
            "workload stamp | spew BYTES | numbers COUNT | count SECONDS | burn SECONDS | beat SECONDS [MS] | \
             tree DIR FILES BYTES",
        )),
    }
}

fn now_ns() -> u128 {
    SystemTime::now().duration_since(UNIX_EPOCH).map_or(0, |since| since.as_nanos())
}

/// Writes 64 KiB at once, like a program with a large buffer. The lines repeat only after 8 MiB, farther than a
/// compressor looks back.
fn spew(bytes: usize) -> io::Result<()> {
    let mut state = SEED;
    let block: Vec<u8> = (0..80_000).flat_map(|n| line(n, &mut state)).collect();
    let mut out = io::stdout().lock();
    let mut left = bytes;
    while left > 0 {
        for piece in block.chunks(64 * 1024) {
            let piece = &piece[..left.min(piece.len())];
            out.write_all(piece)?;
            left -= piece.len();
        }
    }
    out.flush()
}

/// Many short lines, like `seq`.
fn numbers(count: usize) -> io::Result<()> {
    let mut out = io::BufWriter::with_capacity(64 * 1024, io::stdout().lock());
    for n in 1..=count {
        writeln!(out, "{n}")?;
    }
    out.flush()
}

/// Numbers the lines from 0, so that a reader can tell if one is missing. Returns the number of bytes.
fn count(time: Duration, out: &mut impl Write) -> io::Result<u64> {
    let began = Instant::now();
    let mut piece = Vec::with_capacity(64 * 1024);
    let mut n = 0_u64;
    while began.elapsed() < time {
        piece.clear();
        while piece.len() + 100 <= 64 * 1024 {
            let noise = n.wrapping_mul(SEED);
            piece.extend(format!("{n:012} {noise:016x} {:<69}\n", "as fast as it can").into_bytes());
            n += 1;
        }
        out.write_all(&piece)?;
    }
    out.flush()?;
    Ok(n * 100)
}

fn beat(time: Duration, every_ms: u64) -> io::Result<()> {
    let began = Instant::now();
    loop {
        // One write for each line: nothing waits in a buffer.
        io::stdout().write_all(format!("{}\n", now_ns() / 1_000_000).as_bytes())?;
        let left = time.saturating_sub(began.elapsed());
        if left.is_zero() {
            return Ok(());
        }
        std::thread::sleep(left.min(Duration::from_millis(every_ms)));
    }
}

/// A line like those of a build, 70 to 130 bytes long. A third of it is random.
fn line(n: usize, state: &mut u64) -> Vec<u8> {
    let source = random(state);
    let object = random(state);
    let mut line = format!("[{n:06}] cc -O2 -Wall -c src/{source:016x}.c -o build/{object:016x}.o");
    line.extend(std::iter::repeat_n(" -Iinclude", n % 7));
    line.push('\n');
    line.into_bytes()
}

const SEED: u64 = 0x9e37_79b9_7f4a_7c15;

/// xorshift: the same numbers every time.
fn random(state: &mut u64) -> u64 {
    *state ^= *state << 13;
    *state ^= *state >> 7;
    *state ^= *state << 17;
    *state
}

/// Writes the same random bytes every time: they do not compress.
fn tree(dir: &str, files: usize, bytes: usize) -> io::Result<()> {
    let each = bytes / files.max(1);
    let mut state = SEED;
    for n in 0..files {
        let sub = format!("{dir}/d{:02}", n % 50);
        fs::create_dir_all(&sub)?;
        let mut content = Vec::with_capacity(each + 8);
        while content.len() < each {
            content.extend_from_slice(&random(&mut state).to_le_bytes());
        }
        content.truncate(each);
        fs::write(format!("{sub}/f{n:06}"), content)?;
    }
    Ok(())
}
