//! What a row has answered: its values, and the beginning of its output files.

use longshore_core::view::{RowView, StepView};
use longshore_http::ApiError;
use longshore_pipeline::Parent;
use longshore_protocol::features::OutputFiles;
use longshore_protocol::{RunId, StepName};
use longshore_service::Service;
use longshore_service::results::Member;
use longshore_wire::outputs::OutputFile;
use serde::Serialize;

use crate::frame::pipeline_of;
use crate::status::Status;

/// How many of a row's steps, how many files of each, and how much of each file are shown.
const STEPS_MAX: usize = 4;
const FILES_MAX: u32 = 4;
const PREVIEW_BYTES: usize = 16 * 1024;

/// Reads the answers of one step's rows. A grader often continues from the step that has the answer, so the earlier
/// steps of a row are read too.
pub(crate) struct Answers<'a> {
    service: &'a Service,
    member: &'a Member,
    /// The first step comes first.
    earlier: Vec<StepName>,
}

#[derive(Serialize)]
pub(crate) struct RowAnswer {
    run: RunId,
    step: StepName,
    status: Status,
    parts: Vec<Part>,
}

/// What one step has made of the row.
#[derive(Serialize)]
struct Part {
    step: StepName,
    values: Vec<(String, String)>,
    files: Vec<Preview>,
    /// The first error and the last lines of the log.
    printed: Vec<String>,
}

#[derive(Serialize)]
struct Preview {
    #[serde(flatten)]
    file: OutputFile,
    /// `None` unless the file is text.
    text: Option<String>,
    is_cut: bool,
}

impl<'a> Answers<'a> {
    pub(crate) async fn of(service: &'a Service, member: &'a Member) -> Result<Self, ApiError> {
        let pipeline = pipeline_of(&*member.store, member.run).await?;
        let parent = |name: &StepName| match &pipeline.steps.iter().find(|step| step.name == *name)?.parent {
            Parent::Step(parent) if *name != member.rows.head => Some(parent.clone()),
            _ => None,
        };
        let mut earlier: Vec<_> = std::iter::successors(parent(&member.step), parent).take(STEPS_MAX - 1).collect();
        earlier.reverse();
        Ok(Self { service, member, earlier })
    }

    pub(crate) async fn read(&self, row: &RowView) -> Result<RowAnswer, ApiError> {
        let mut parts = Vec::new();
        for step in &self.earlier {
            if let Some(view) = self.member.store.step(self.member.run, &row.id.name(step)).await? {
                parts.push(self.part(view).await);
            }
        }
        parts.push(self.part(row.view.clone()).await);
        Ok(RowAnswer { run: self.member.run, step: row.view.step.clone(), status: Status::of_row(row), parts })
    }

    /// The rest of the page must still render if the blob store fails.
    async fn part(&self, view: StepView) -> Part {
        let excerpt = self.service.excerpt(&self.member.store, self.member.run, &view).await.unwrap_or_default();
        let outputs = view.outputs.unwrap_or_default();
        let files = match &outputs.files {
            Some(packed) => self.previews(packed).await.unwrap_or_default(),
            None => Vec::new(),
        };
        let printed = excerpt.lines.into_iter().map(|line| line.text).collect();
        Part { step: view.step, values: outputs.values.into_iter().collect(), files, printed }
    }

    async fn previews(&self, packed: &OutputFiles) -> Option<Vec<Preview>> {
        let mut previews = Vec::new();
        for file in self.service.list_files(packed, Some(FILES_MAX), None).await.ok()?.files {
            let size = usize::try_from(file.bytes).unwrap_or(usize::MAX);
            let bytes = if size == 0 {
                Vec::new()
            } else {
                self.service.blobs.read_range(&packed.blob, file.offset, size.min(PREVIEW_BYTES)).await.ok()??
            };
            let text = (!bytes.contains(&0)).then(|| String::from_utf8_lossy(&bytes).into_owned());
            previews.push(Preview { file, text, is_cut: size > PREVIEW_BYTES });
        }
        Some(previews)
    }
}
