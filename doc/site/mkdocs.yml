# The configuration of "./build site". The navigation is the list of pages in doc/README.md, which hooks.py reads.
site_name: stolon
site_description: The manual of stolon, which keeps a PostgreSQL cluster available.
site_url: !ENV [SITE_URL, ""] # only the page for unknown addresses needs it
docs_dir: ..
site_dir: ../../bin/site
use_directory_urls: false
strict: true
hooks: [hooks.py]

theme:
  name: material
  custom_dir: theme
  font: false # the default fonts come from another host
  favicon: icon.svg
  icon:
    logo: material/database-sync
  palette:
    primary: teal
    accent: teal
  features: [navigation.top, search.highlight]
extra_css: [style.css]

plugins:
  - search:
      separator: '[^\w.''-]+' # flags and problem codes stay in one piece

markdown_extensions:
  - tables
  - sane_lists
  - pymdownx.highlight
  - pymdownx.superfences:
      preserve_tabs: true # a copied script equals the tested one
  - toc:
      permalink: true
      toc_depth: 3
