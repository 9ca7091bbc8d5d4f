# Installing and packaging; the Makefile includes this file.
#
#   make install  the binary, systemd units, monitoring files and shell completions below PREFIX; DESTDIR stages them elsewhere
#   make dist     the same files and the third-party licenses, as an archive in DIST_DIR
#   make test-deploy  runs that archive, the units, the image and the Compose file in a virtual machine; needs root
#
# All build the release binary first, unless BINARY names one that is built already.

PREFIX ?= $(if $(filter 0,$(shell id -u)),/usr/local,$(HOME)/.local)
DIST_DIR ?= $(CARGO_TARGET_DIR)/dist
COMPRESS ?= gzip -9
PACKAGED = $(abspath $(or $(BINARY),$(CARGO_TARGET_DIR)/release/ancho))

# $(call install_files,DIRECTORY,PREFIX): the units name the binary below PREFIX.
define install_files
set -e; umask 022; to="$(1)"; \
mkdir -p "$$to/bin" "$$to/lib/systemd/system" "$$to/share/doc/ancho" "$$to/share/bash-completion/completions" \
  "$$to/share/zsh/site-functions" "$$to/share/fish/vendor_completions.d" "$$to/share/ancho/systemd" "$$to/share/ancho/monitoring"; \
install -m 755 "$(PACKAGED)" "$$to/bin/ancho"; \
install -m 755 deploy/init-secrets.sh "$$to/bin/ancho-init-secrets"; \
install -m 644 deploy/systemd/*.conf "$$to/share/ancho/systemd/"; \
install -m 644 deploy/monitoring/alerts.yml deploy/monitoring/dashboard.json deploy/monitoring/README.md "$$to/share/ancho/monitoring/"; \
for unit in ancho-scheduler.service ancho-executor.service; do \
  sed 's|=/usr/local/bin/|=$(2)/bin/|' "deploy/systemd/$$unit" >"$$to/lib/systemd/system/$$unit"; \
done; \
"$(PACKAGED)" completions bash >"$$to/share/bash-completion/completions/ancho"; \
"$(PACKAGED)" completions zsh >"$$to/share/zsh/site-functions/_ancho"; \
"$(PACKAGED)" completions fish >"$$to/share/fish/vendor_completions.d/ancho.fish"; \
install -m 644 LICENSE deploy/*.md deploy/examples/cluster.yaml "$$to/share/doc/ancho/"
endef

.PHONY: install dist
install: $(if $(BINARY),,release)
	@$(call install_files,$(DESTDIR)$(abspath $(PREFIX)),$(abspath $(PREFIX)))
	@echo "installed $(DESTDIR)$(abspath $(PREFIX))/bin/ancho"

dist: $(if $(BINARY),,release)
	@set -e; version="$$("$(PACKAGED)" --version)"; \
	name="ancho-$$(echo "$$version" | awk 'NR == 1 { print $$2 }')-$$(uname -s | tr A-Z a-z)-$$(uname -m)"; \
	stage="$$(mktemp -d)"; trap 'rm -rf "$$stage"' EXIT; \
	$(call install_files,$$stage/$$name,/usr/local); \
	python3 deploy/licenses.py >"$$stage/$$name/share/doc/ancho/THIRD-PARTY-LICENSES"; \
	mkdir -p "$(DIST_DIR)"; cd "$(DIST_DIR)"; \
	tar -C "$$stage" --owner=0 --group=0 --sort=name -I '$(COMPRESS)' -cf "$$name.tar.gz" "$$name"; \
	sha256sum "$$name.tar.gz" >"$$name.tar.gz.sha256"; \
	echo "built $$PWD/$$name.tar.gz"

# See deploy/testing.md.
GUEST_DIR ?= $(or $(XDG_CACHE_HOME),$(HOME)/.cache)/ancho/guest
.PHONY: test-deploy
test-deploy:
	@sh deploy/setup.sh guest
	deploy/guest/build.sh "$(GUEST_DIR)"
	rm -f "$(GUEST_DIR)"/ancho-*.tar.gz
	$(MAKE) dist DIST_DIR="$(GUEST_DIR)" COMPRESS="gzip -1"
	deploy/guest/run.sh "$(GUEST_DIR)" "$(GUEST_DIR)"/ancho-*.tar.gz
