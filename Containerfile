# One Holdfast node. docs/operating/install.md shows how to build and run the image.
ARG BUILDER=rust:1.100-bookworm
ARG BASE=debian:bookworm-slim

FROM ${BUILDER} AS build
WORKDIR /src
COPY . .
# The commit for `holdfast --version`.
ARG SOURCE_COMMIT=""
# A builder that cannot get llvm-tools builds without a profile.
RUN rustup component add llvm-tools || true
RUN packaging/optimize

FROM ${BASE}
LABEL org.opencontainers.image.title="Holdfast" \
      org.opencontainers.image.licenses="Apache-2.0 OR MIT"
# The authorities for https webhooks and traces. A base without apt must bring its own.
RUN if command -v apt-get >/dev/null; then \
        apt-get update && apt-get install -y --no-install-recommends ca-certificates && \
        rm -rf /var/lib/apt/lists/*; \
    fi
RUN install -d -o 65532 -g 65532 -m 0700 /var/lib/holdfast
COPY --from=build /src/target/dist/holdfast /usr/local/bin/holdfast
COPY LICENSE-APACHE LICENSE-MIT packaging/scalar-license /usr/share/doc/holdfast/
COPY packaging/container.toml /etc/holdfast/node.toml
ENV HOLDFAST_CONFIG=/etc/holdfast/node.toml \
    HOLDFAST_TOKEN_FILE=/var/lib/holdfast/operator-token
USER 65532:65532
VOLUME /var/lib/holdfast
# The only writable directory: `cluster init` keeps its plan here.
WORKDIR /var/lib/holdfast
EXPOSE 7101 7201 7301
# Checks liveness only, because a restart does not bring a quorum back.
# The second try is for a node without the probe port, as with `--dev` or another configuration.
HEALTHCHECK --interval=10s --timeout=10s \
    CMD holdfast ready --live --timeout-ms 4000 --url http://127.0.0.1:7301 || \
        holdfast ready --live --timeout-ms 4000 || exit 1
ENTRYPOINT ["holdfast"]
CMD ["serve"]
