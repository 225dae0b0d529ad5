// Swift cannot call variadic functions, and libedit is configured through two of them.
#include <histedit.h>

static inline void editline_setup(EditLine *editor, History *past, int size, char *(*prompt)(EditLine *),
                                  int (*read)(EditLine *, wchar_t *)) {
    HistEvent event;
    history(past, &event, H_SETSIZE, size);
    history(past, &event, H_SETUNIQUE, 1);
    el_set(editor, EL_EDITOR, "emacs");
    el_set(editor, EL_HIST, history, past);
    el_set(editor, EL_PROMPT, prompt);
    el_set(editor, EL_GETCFN, read);
    // While a line is edited, Ctrl-C and Ctrl-Z are keys, and line ends arrive unchanged.
    el_set(editor, EL_SETTY, "-d", "-isig", "-icrnl", "-inlcr", NULL);
}

static inline void editline_define(EditLine *editor, const char *name, unsigned char (*action)(EditLine *, int)) {
    el_set(editor, EL_ADDFN, name, name, action);
}

static inline void editline_bind(EditLine *editor, const char *key, const char *action) {
    el_set(editor, EL_BIND, key, action, NULL);
}

static inline void editline_set_raw(EditLine *editor, int is_raw) { el_set(editor, EL_PREP_TERM, is_raw); }

static inline void editline_remember(History *past, const char *line) {
    HistEvent event;
    history(past, &event, H_ENTER, line);
}
