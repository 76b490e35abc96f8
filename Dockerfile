# The image of kuberaft; scripts/image builds and measures it. Base images are arguments, so that it also builds where
# only local images exist. These are tags, which move: an image that someone shall be able to build again names both by
# digest (NAME@sha256:...).
ARG RUST_IMAGE
ARG RUNTIME_IMAGE

# The defaults are stages, because Dependabot reads only FROM lines. A stage that is not used is not pulled.
# The program is linked against an older glibc than the image has, so that it also runs on a RUNTIME_IMAGE of Debian 12.
FROM --platform=${BUILDPLATFORM} docker.io/library/rust:1.100.0-slim-bookworm AS default-rust
FROM gcr.io/distroless/cc-debian13:nonroot AS default-runtime

# The compiler runs on the builder's own processor. For another one, it cross-compiles.
FROM --platform=${BUILDPLATFORM} ${RUST_IMAGE:-default-rust} AS build
ARG TARGETARCH
# dist; pgo for the fastest program, which takes twice as long and cannot cross-compile; or dev for a quick build.
ARG PROFILE=dist
COPY scripts/build-for /usr/local/bin/
RUN build-for "${TARGETARCH}" prepare
WORKDIR /src
COPY Cargo.toml Cargo.lock ./
COPY .cargo .cargo
COPY crates crates
COPY proto proto
COPY scripts/pgo scripts/
COPY src src
# What the build is of, for build_info; empty: unknown.
ARG REVISION=unknown
# Seconds since 1970 that every file is dated with, so that the same sources give the same image.
ARG SOURCE_DATE_EPOCH=0
ENV KUBERAFT_REVISION=${REVISION}
RUN --mount=type=cache,id=kuberaft-crates,target=/usr/local/cargo/registry,sharing=locked \
    --mount=type=cache,id=kuberaft-dev,target=/cache,sharing=locked \
    build-for "${TARGETARCH}" /out/usr/local/bin/kuberaft \
    && find /out -exec touch --no-dereference --date="@${SOURCE_DATE_EPOCH}" {} +

FROM ${RUNTIME_IMAGE:-default-runtime}
# A release replaces the stage above with a folder that has a program for each processor.
ARG PREBUILT
ARG TARGETARCH
COPY --from=build /out${PREBUILT:+/$TARGETARCH}/ /
ARG RUNTIME_IMAGE
ARG VERSION=unknown
ARG REVISION=unknown
ARG CREATED=1970-01-01T00:00:00Z
LABEL org.opencontainers.image.title="kuberaft" \
      org.opencontainers.image.description="A Raft-replicated key-value store that runs itself on Kubernetes" \
      org.opencontainers.image.licenses="Apache-2.0" \
      org.opencontainers.image.source="https://github.com/kuberaft/kuberaft" \
      org.opencontainers.image.documentation="https://github.com/kuberaft/kuberaft/blob/main/docs/kubernetes.md" \
      org.opencontainers.image.base.name="${RUNTIME_IMAGE:-gcr.io/distroless/cc-debian13:nonroot}" \
      org.opencontainers.image.version="${VERSION}" \
      org.opencontainers.image.revision="${REVISION}" \
      org.opencontainers.image.created="${CREATED}"
# Not root, by number, so that Kubernetes can check it.
USER 65532:65532
# Default data directories are relative, so they end up in the volume; a variable would override a configuration file.
# After USER and before VOLUME, this also makes that user the owner of a new volume.
WORKDIR /var/lib/kuberaft
EXPOSE 2379 7000 7001 7002
VOLUME /var/lib/kuberaft
ENTRYPOINT ["/usr/local/bin/kuberaft"]
CMD ["--help"]
