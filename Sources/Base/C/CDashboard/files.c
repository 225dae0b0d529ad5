// Written by scripts/embed.
#include "CDashboard.h"
#include <string.h>
#pragma clang diagnostic ignored "-Wc23-extensions"
static const struct { const char *name; const unsigned char *text; } files[] = {
{"actions.js", (const unsigned char[]){
#embed "../../../../Sources/MeshGateway/Dashboard/Files/actions.js" suffix(,)
0}}, {"actor-methods.js", (const unsigned char[]){
#embed "../../../../Sources/MeshGateway/Dashboard/Files/actor-methods.js" suffix(,)
0}}, {"actor-path.js", (const unsigned char[]){
#embed "../../../../Sources/MeshGateway/Dashboard/Files/actor-path.js" suffix(,)
0}}, {"actor-state.js", (const unsigned char[]){
#embed "../../../../Sources/MeshGateway/Dashboard/Files/actor-state.js" suffix(,)
0}}, {"actor-tables.js", (const unsigned char[]){
#embed "../../../../Sources/MeshGateway/Dashboard/Files/actor-tables.js" suffix(,)
0}}, {"actor.js", (const unsigned char[]){
#embed "../../../../Sources/MeshGateway/Dashboard/Files/actor.js" suffix(,)
0}}, {"actors.js", (const unsigned char[]){
#embed "../../../../Sources/MeshGateway/Dashboard/Files/actors.js" suffix(,)
0}}, {"agents.js", (const unsigned char[]){
#embed "../../../../Sources/MeshGateway/Dashboard/Files/agents.js" suffix(,)
0}}, {"api.js", (const unsigned char[]){
#embed "../../../../Sources/MeshGateway/Dashboard/Files/api.js" suffix(,)
0}}, {"app.js", (const unsigned char[]){
#embed "../../../../Sources/MeshGateway/Dashboard/Files/app.js" suffix(,)
0}}, {"attachments.js", (const unsigned char[]){
#embed "../../../../Sources/MeshGateway/Dashboard/Files/attachments.js" suffix(,)
0}}, {"base.css", (const unsigned char[]){
#embed "../../../../Sources/MeshGateway/Dashboard/Files/base.css" suffix(,)
0}}, {"batch.js", (const unsigned char[]){
#embed "../../../../Sources/MeshGateway/Dashboard/Files/batch.js" suffix(,)
0}}, {"builder-diff.js", (const unsigned char[]){
#embed "../../../../Sources/MeshGateway/Dashboard/Files/builder-diff.js" suffix(,)
0}}, {"builder-draft.js", (const unsigned char[]){
#embed "../../../../Sources/MeshGateway/Dashboard/Files/builder-draft.js" suffix(,)
0}}, {"builder-editor.js", (const unsigned char[]){
#embed "../../../../Sources/MeshGateway/Dashboard/Files/builder-editor.js" suffix(,)
0}}, {"builder-fields.js", (const unsigned char[]){
#embed "../../../../Sources/MeshGateway/Dashboard/Files/builder-fields.js" suffix(,)
0}}, {"builder-flow.js", (const unsigned char[]){
#embed "../../../../Sources/MeshGateway/Dashboard/Files/builder-flow.js" suffix(,)
0}}, {"builder-form.js", (const unsigned char[]){
#embed "../../../../Sources/MeshGateway/Dashboard/Files/builder-form.js" suffix(,)
0}}, {"builder-templates.js", (const unsigned char[]){
#embed "../../../../Sources/MeshGateway/Dashboard/Files/builder-templates.js" suffix(,)
0}}, {"builder.css", (const unsigned char[]){
#embed "../../../../Sources/MeshGateway/Dashboard/Files/builder.css" suffix(,)
0}}, {"builder.js", (const unsigned char[]){
#embed "../../../../Sources/MeshGateway/Dashboard/Files/builder.js" suffix(,)
0}}, {"chart.js", (const unsigned char[]){
#embed "../../../../Sources/MeshGateway/Dashboard/Files/chart.js" suffix(,)
0}}, {"chat.css", (const unsigned char[]){
#embed "../../../../Sources/MeshGateway/Dashboard/Files/chat.css" suffix(,)
0}}, {"chat.js", (const unsigned char[]){
#embed "../../../../Sources/MeshGateway/Dashboard/Files/chat.js" suffix(,)
0}}, {"children.js", (const unsigned char[]){
#embed "../../../../Sources/MeshGateway/Dashboard/Files/children.js" suffix(,)
0}}, {"compare.js", (const unsigned char[]){
#embed "../../../../Sources/MeshGateway/Dashboard/Files/compare.js" suffix(,)
0}}, {"context.js", (const unsigned char[]){
#embed "../../../../Sources/MeshGateway/Dashboard/Files/context.js" suffix(,)
0}}, {"controls.js", (const unsigned char[]){
#embed "../../../../Sources/MeshGateway/Dashboard/Files/controls.js" suffix(,)
0}}, {"conversation.js", (const unsigned char[]){
#embed "../../../../Sources/MeshGateway/Dashboard/Files/conversation.js" suffix(,)
0}}, {"cost.js", (const unsigned char[]){
#embed "../../../../Sources/MeshGateway/Dashboard/Files/cost.js" suffix(,)
0}}, {"deadletters.js", (const unsigned char[]){
#embed "../../../../Sources/MeshGateway/Dashboard/Files/deadletters.js" suffix(,)
0}}, {"diff.js", (const unsigned char[]){
#embed "../../../../Sources/MeshGateway/Dashboard/Files/diff.js" suffix(,)
0}}, {"documents.js", (const unsigned char[]){
#embed "../../../../Sources/MeshGateway/Dashboard/Files/documents.js" suffix(,)
0}}, {"dom.js", (const unsigned char[]){
#embed "../../../../Sources/MeshGateway/Dashboard/Files/dom.js" suffix(,)
0}}, {"download.js", (const unsigned char[]){
#embed "../../../../Sources/MeshGateway/Dashboard/Files/download.js" suffix(,)
0}}, {"evaluate.css", (const unsigned char[]){
#embed "../../../../Sources/MeshGateway/Dashboard/Files/evaluate.css" suffix(,)
0}}, {"evaluate.js", (const unsigned char[]){
#embed "../../../../Sources/MeshGateway/Dashboard/Files/evaluate.js" suffix(,)
0}}, {"fields.js", (const unsigned char[]){
#embed "../../../../Sources/MeshGateway/Dashboard/Files/fields.js" suffix(,)
0}}, {"files.js", (const unsigned char[]){
#embed "../../../../Sources/MeshGateway/Dashboard/Files/files.js" suffix(,)
0}}, {"form.js", (const unsigned char[]){
#embed "../../../../Sources/MeshGateway/Dashboard/Files/form.js" suffix(,)
0}}, {"format.js", (const unsigned char[]){
#embed "../../../../Sources/MeshGateway/Dashboard/Files/format.js" suffix(,)
0}}, {"graph.js", (const unsigned char[]){
#embed "../../../../Sources/MeshGateway/Dashboard/Files/graph.js" suffix(,)
0}}, {"icon.svg", (const unsigned char[]){
#embed "../../../../Sources/MeshGateway/Dashboard/Files/icon.svg" suffix(,)
0}}, {"inbox.js", (const unsigned char[]){
#embed "../../../../Sources/MeshGateway/Dashboard/Files/inbox.js" suffix(,)
0}}, {"index.html", (const unsigned char[]){
#embed "../../../../Sources/MeshGateway/Dashboard/Files/index.html" suffix(,)
0}}, {"login.js", (const unsigned char[]){
#embed "../../../../Sources/MeshGateway/Dashboard/Files/login.js" suffix(,)
0}}, {"logs.js", (const unsigned char[]){
#embed "../../../../Sources/MeshGateway/Dashboard/Files/logs.js" suffix(,)
0}}, {"markdown.js", (const unsigned char[]){
#embed "../../../../Sources/MeshGateway/Dashboard/Files/markdown.js" suffix(,)
0}}, {"mesh.js", (const unsigned char[]){
#embed "../../../../Sources/MeshGateway/Dashboard/Files/mesh.js" suffix(,)
0}}, {"network.js", (const unsigned char[]){
#embed "../../../../Sources/MeshGateway/Dashboard/Files/network.js" suffix(,)
0}}, {"pages.css", (const unsigned char[]){
#embed "../../../../Sources/MeshGateway/Dashboard/Files/pages.css" suffix(,)
0}}, {"preview.js", (const unsigned char[]){
#embed "../../../../Sources/MeshGateway/Dashboard/Files/preview.js" suffix(,)
0}}, {"progress.js", (const unsigned char[]){
#embed "../../../../Sources/MeshGateway/Dashboard/Files/progress.js" suffix(,)
0}}, {"prompt.js", (const unsigned char[]){
#embed "../../../../Sources/MeshGateway/Dashboard/Files/prompt.js" suffix(,)
0}}, {"records.js", (const unsigned char[]){
#embed "../../../../Sources/MeshGateway/Dashboard/Files/records.js" suffix(,)
0}}, {"repeats.js", (const unsigned char[]){
#embed "../../../../Sources/MeshGateway/Dashboard/Files/repeats.js" suffix(,)
0}}, {"run.js", (const unsigned char[]){
#embed "../../../../Sources/MeshGateway/Dashboard/Files/run.js" suffix(,)
0}}, {"runs.css", (const unsigned char[]){
#embed "../../../../Sources/MeshGateway/Dashboard/Files/runs.css" suffix(,)
0}}, {"runs.js", (const unsigned char[]){
#embed "../../../../Sources/MeshGateway/Dashboard/Files/runs.js" suffix(,)
0}}, {"schedules.js", (const unsigned char[]){
#embed "../../../../Sources/MeshGateway/Dashboard/Files/schedules.js" suffix(,)
0}}, {"selection.js", (const unsigned char[]){
#embed "../../../../Sources/MeshGateway/Dashboard/Files/selection.js" suffix(,)
0}}, {"sessions.js", (const unsigned char[]){
#embed "../../../../Sources/MeshGateway/Dashboard/Files/sessions.js" suffix(,)
0}}, {"step.js", (const unsigned char[]){
#embed "../../../../Sources/MeshGateway/Dashboard/Files/step.js" suffix(,)
0}}, {"steplist.js", (const unsigned char[]){
#embed "../../../../Sources/MeshGateway/Dashboard/Files/steplist.js" suffix(,)
0}}, {"story.css", (const unsigned char[]){
#embed "../../../../Sources/MeshGateway/Dashboard/Files/story.css" suffix(,)
0}}, {"ticket.js", (const unsigned char[]){
#embed "../../../../Sources/MeshGateway/Dashboard/Files/ticket.js" suffix(,)
0}}, {"trace.js", (const unsigned char[]){
#embed "../../../../Sources/MeshGateway/Dashboard/Files/trace.js" suffix(,)
0}}, {"transcript.js", (const unsigned char[]){
#embed "../../../../Sources/MeshGateway/Dashboard/Files/transcript.js" suffix(,)
0}}, {"tree.js", (const unsigned char[]){
#embed "../../../../Sources/MeshGateway/Dashboard/Files/tree.js" suffix(,)
0}}, {"waterfall.js", (const unsigned char[]){
#embed "../../../../Sources/MeshGateway/Dashboard/Files/waterfall.js" suffix(,)
0}}, {"widgets.js", (const unsigned char[]){
#embed "../../../../Sources/MeshGateway/Dashboard/Files/widgets.js" suffix(,)
0}}, {"workers.js", (const unsigned char[]){
#embed "../../../../Sources/MeshGateway/Dashboard/Files/workers.js" suffix(,)
0}}, {"template-analyst-agent.yaml", (const unsigned char[]){
#embed "../../../../cluster/templates/analyst/agent.yaml" suffix(,)
0}}, {"template-batch-agent.yaml", (const unsigned char[]){
#embed "../../../../cluster/templates/batch/agent.yaml" suffix(,)
0}}, {"template-chat-agent.yaml", (const unsigned char[]){
#embed "../../../../cluster/templates/chat/agent.yaml" suffix(,)
0}}, {"template-coder-agent.yaml", (const unsigned char[]){
#embed "../../../../cluster/templates/coder/agent.yaml" suffix(,)
0}}, {"template-documents-agent.yaml", (const unsigned char[]){
#embed "../../../../cluster/templates/documents/agent.yaml" suffix(,)
0}}, {"template-documents-pipeline.yaml", (const unsigned char[]){
#embed "../../../../cluster/templates/documents/pipeline.yaml" suffix(,)
0}}, {"template-support-agent.yaml", (const unsigned char[]){
#embed "../../../../cluster/templates/support/agent.yaml" suffix(,)
0}}, };
const char *meshnode_dashboard_file(const char *name) {
    for (size_t i = 0; i < sizeof files / sizeof *files; i++)
        if (strcmp(files[i].name, name) == 0) return (const char *)files[i].text;
    return NULL;
}
