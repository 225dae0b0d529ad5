# Zensical's settings. build_site.py appends the navigation, which it reads from docs/README.md.
site_name: meshnode
site_description: meshnode runs AI agents durably on a group of machines.
copyright: 'For language models, <code>llms.txt</code> at the root of this site lists every page as Markdown.'
docs_dir: pages
site_dir: site
# Each page then lies beside its Markdown, and the relative links of both work.
use_directory_urls: false
extra_css: [site.css]
extra: {generator: false}

theme:
  font: false # The default fonts come from another host.
  favicon: icon.svg
  logo: icon.svg
  features:
    - content.code.copy
    - navigation.footer
    - navigation.sections
    - navigation.tabs
    - navigation.tabs.sticky
    - search.highlight
  palette:
    - media: "(prefers-color-scheme: light)"
      scheme: default
      toggle: {icon: lucide/moon, name: Switch to the dark theme}
    - media: "(prefers-color-scheme: dark)"
      scheme: slate
      toggle: {icon: lucide/sun, name: Switch to the light theme}

# Only what GitHub renders too, with GitHub's anchors.
markdown_extensions:
  - tables
  - pymdownx.escapeall
  - pymdownx.highlight
  - pymdownx.superfences
  - toc:
      permalink: true
      toc_depth: 3
      slugify: !!python/object/apply:pymdownx.slugs.slugify {kwds: {case: lower}}

validation:
  invalid_links: true
  invalid_link_anchors: true
