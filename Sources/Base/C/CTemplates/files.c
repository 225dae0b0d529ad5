// Written by scripts/embed.
#include "CTemplates.h"
#include <string.h>
#pragma clang diagnostic ignored "-Wc23-extensions"
static const struct { const char *name; const unsigned char *text; } files[] = {
{"actors/.env", (const unsigned char[]){
#embed "../../../../cluster/templates/actors/.env" suffix(,)
0}}, {"actors/README.md", (const unsigned char[]){
#embed "../../../../cluster/templates/actors/README.md" suffix(,)
0}}, {"actors/store.py", (const unsigned char[]){
#embed "../../../../cluster/templates/actors/store.py" suffix(,)
0}}, {"actors/test_store.py", (const unsigned char[]){
#embed "../../../../cluster/templates/actors/test_store.py" suffix(,)
0}}, {"analyst/.env", (const unsigned char[]){
#embed "../../../../cluster/templates/analyst/.env" suffix(,)
0}}, {"analyst/README.md", (const unsigned char[]){
#embed "../../../../cluster/templates/analyst/README.md" suffix(,)
0}}, {"analyst/agent.yaml", (const unsigned char[]){
#embed "../../../../cluster/templates/analyst/agent.yaml" suffix(,)
0}}, {"analyst/data/sales.csv", (const unsigned char[]){
#embed "../../../../cluster/templates/analyst/data/sales.csv" suffix(,)
0}}, {"analyst/skills/sales-report/SKILL.md", (const unsigned char[]){
#embed "../../../../cluster/templates/analyst/skills/sales-report/SKILL.md" suffix(,)
0}}, {"analyst/skills/sales-report/revenue.py", (const unsigned char[]){
#embed "../../../../cluster/templates/analyst/skills/sales-report/revenue.py" suffix(,)
0}}, {"analyst/tests/test_analyst.py", (const unsigned char[]){
#embed "../../../../cluster/templates/analyst/tests/test_analyst.py" suffix(,)
0}}, {"batch/.env", (const unsigned char[]){
#embed "../../../../cluster/templates/batch/.env" suffix(,)
0}}, {"batch/README.md", (const unsigned char[]){
#embed "../../../../cluster/templates/batch/README.md" suffix(,)
0}}, {"batch/agent.yaml", (const unsigned char[]){
#embed "../../../../cluster/templates/batch/agent.yaml" suffix(,)
0}}, {"batch/tests/test_batch.py", (const unsigned char[]){
#embed "../../../../cluster/templates/batch/tests/test_batch.py" suffix(,)
0}}, {"batch/tickets.csv", (const unsigned char[]){
#embed "../../../../cluster/templates/batch/tickets.csv" suffix(,)
0}}, {"chat/.env", (const unsigned char[]){
#embed "../../../../cluster/templates/chat/.env" suffix(,)
0}}, {"chat/README.md", (const unsigned char[]){
#embed "../../../../cluster/templates/chat/README.md" suffix(,)
0}}, {"chat/agent.yaml", (const unsigned char[]){
#embed "../../../../cluster/templates/chat/agent.yaml" suffix(,)
0}}, {"chat/backend.py", (const unsigned char[]){
#embed "../../../../cluster/templates/chat/backend.py" suffix(,)
0}}, {"chat/static/composer.js", (const unsigned char[]){
#embed "../../../../cluster/templates/chat/static/composer.js" suffix(,)
0}}, {"chat/static/dom.js", (const unsigned char[]){
#embed "../../../../cluster/templates/chat/static/dom.js" suffix(,)
0}}, {"chat/static/files.js", (const unsigned char[]){
#embed "../../../../cluster/templates/chat/static/files.js" suffix(,)
0}}, {"chat/static/index.html", (const unsigned char[]){
#embed "../../../../cluster/templates/chat/static/index.html" suffix(,)
0}}, {"chat/static/markdown.js", (const unsigned char[]){
#embed "../../../../cluster/templates/chat/static/markdown.js" suffix(,)
0}}, {"chat/static/meshnode-chat.js", (const unsigned char[]){
#embed "../../../../cluster/templates/chat/static/meshnode-chat.js" suffix(,)
0}}, {"chat/static/page.js", (const unsigned char[]){
#embed "../../../../cluster/templates/chat/static/page.js" suffix(,)
0}}, {"chat/static/status.js", (const unsigned char[]){
#embed "../../../../cluster/templates/chat/static/status.js" suffix(,)
0}}, {"chat/static/style.css", (const unsigned char[]){
#embed "../../../../cluster/templates/chat/static/style.css" suffix(,)
0}}, {"chat/static/view.js", (const unsigned char[]){
#embed "../../../../cluster/templates/chat/static/view.js" suffix(,)
0}}, {"chat/tests/test_notes.py", (const unsigned char[]){
#embed "../../../../cluster/templates/chat/tests/test_notes.py" suffix(,)
0}}, {"coder/.env", (const unsigned char[]){
#embed "../../../../cluster/templates/coder/.env" suffix(,)
0}}, {"coder/README.md", (const unsigned char[]){
#embed "../../../../cluster/templates/coder/README.md" suffix(,)
0}}, {"coder/agent.yaml", (const unsigned char[]){
#embed "../../../../cluster/templates/coder/agent.yaml" suffix(,)
0}}, {"coder/pytest.ini", (const unsigned char[]){
#embed "../../../../cluster/templates/coder/pytest.ini" suffix(,)
0}}, {"coder/sample/fake_github.py", (const unsigned char[]){
#embed "../../../../cluster/templates/coder/sample/fake_github.py" suffix(,)
0}}, {"coder/sample/repository/.gitignore", (const unsigned char[]){
#embed "../../../../cluster/templates/coder/sample/repository/.gitignore" suffix(,)
0}}, {"coder/sample/repository/AGENTS.md", (const unsigned char[]){
#embed "../../../../cluster/templates/coder/sample/repository/AGENTS.md" suffix(,)
0}}, {"coder/sample/repository/cart.py", (const unsigned char[]){
#embed "../../../../cluster/templates/coder/sample/repository/cart.py" suffix(,)
0}}, {"coder/sample/repository/test_cart.py", (const unsigned char[]){
#embed "../../../../cluster/templates/coder/sample/repository/test_cart.py" suffix(,)
0}}, {"coder/sample/ticket.py", (const unsigned char[]){
#embed "../../../../cluster/templates/coder/sample/ticket.py" suffix(,)
0}}, {"coder/tests/test_coder.py", (const unsigned char[]){
#embed "../../../../cluster/templates/coder/tests/test_coder.py" suffix(,)
0}}, {"common/tests/fake_model.py", (const unsigned char[]){
#embed "../../../../cluster/templates/common/tests/fake_model.py" suffix(,)
0}}, {"common/tests/local_mesh.py", (const unsigned char[]){
#embed "../../../../cluster/templates/common/tests/local_mesh.py" suffix(,)
0}}, {"desk/.env", (const unsigned char[]){
#embed "../../../../cluster/templates/desk/.env" suffix(,)
0}}, {"desk/README.md", (const unsigned char[]){
#embed "../../../../cluster/templates/desk/README.md" suffix(,)
0}}, {"desk/desk.py", (const unsigned char[]){
#embed "../../../../cluster/templates/desk/desk.py" suffix(,)
0}}, {"desk/server.py", (const unsigned char[]){
#embed "../../../../cluster/templates/desk/server.py" suffix(,)
0}}, {"desk/static/index.html", (const unsigned char[]){
#embed "../../../../cluster/templates/desk/static/index.html" suffix(,)
0}}, {"desk/static/meshnode.js", (const unsigned char[]){
#embed "../../../../cluster/templates/desk/static/meshnode.js" suffix(,)
0}}, {"desk/static/page.js", (const unsigned char[]){
#embed "../../../../cluster/templates/desk/static/page.js" suffix(,)
0}}, {"desk/test_desk.py", (const unsigned char[]){
#embed "../../../../cluster/templates/desk/test_desk.py" suffix(,)
0}}, {"documents/.env", (const unsigned char[]){
#embed "../../../../cluster/templates/documents/.env" suffix(,)
0}}, {"documents/README.md", (const unsigned char[]){
#embed "../../../../cluster/templates/documents/README.md" suffix(,)
0}}, {"documents/agent.yaml", (const unsigned char[]){
#embed "../../../../cluster/templates/documents/agent.yaml" suffix(,)
0}}, {"documents/handbook/returns.md", (const unsigned char[]){
#embed "../../../../cluster/templates/documents/handbook/returns.md" suffix(,)
0}}, {"documents/handbook/shipping.md", (const unsigned char[]){
#embed "../../../../cluster/templates/documents/handbook/shipping.md" suffix(,)
0}}, {"documents/handbook/warranty.md", (const unsigned char[]){
#embed "../../../../cluster/templates/documents/handbook/warranty.md" suffix(,)
0}}, {"documents/pipeline.yaml", (const unsigned char[]){
#embed "../../../../cluster/templates/documents/pipeline.yaml" suffix(,)
0}}, {"documents/tests/test_handbook.py", (const unsigned char[]){
#embed "../../../../cluster/templates/documents/tests/test_handbook.py" suffix(,)
0}}, {"plain/agent.py", (const unsigned char[]){
#embed "../../../../cluster/templates/plain/agent.py" suffix(,)
0}}, {"plain/test_agent.py", (const unsigned char[]){
#embed "../../../../cluster/templates/plain/test_agent.py" suffix(,)
0}}, {"plain/tool.py", (const unsigned char[]){
#embed "../../../../cluster/templates/plain/tool.py" suffix(,)
0}}, {"support/.env", (const unsigned char[]){
#embed "../../../../cluster/templates/support/.env" suffix(,)
0}}, {"support/README.md", (const unsigned char[]){
#embed "../../../../cluster/templates/support/README.md" suffix(,)
0}}, {"support/agent.yaml", (const unsigned char[]){
#embed "../../../../cluster/templates/support/agent.yaml" suffix(,)
0}}, {"support/shop.py", (const unsigned char[]){
#embed "../../../../cluster/templates/support/shop.py" suffix(,)
0}}, {"support/tests/test_support.py", (const unsigned char[]){
#embed "../../../../cluster/templates/support/tests/test_support.py" suffix(,)
0}}, };
const char *meshnode_template_file(const char *name) {
    for (size_t i = 0; i < sizeof files / sizeof *files; i++)
        if (strcmp(files[i].name, name) == 0) return (const char *)files[i].text;
    return NULL;
}
const char *meshnode_template_name(size_t index) {
    return index < sizeof files / sizeof *files ? files[index].name : NULL;
}
