# docker build --build-arg FERRIC_COMMIT="$(git rev-parse --short=8 HEAD)" -t ferricstore .
# docs/operations/deployment.md says how to run it.
# It uses no feature of BuildKit, because Docker Engine 20.10 builds without that by default.

FROM docker.io/library/node:26-bookworm-slim AS node
FROM docker.io/mambaorg/micromamba:2 AS micromamba

FROM docker.io/library/rust:1.100-slim-bookworm AS toolchain
COPY --from=node /usr/local /opt/node
COPY --from=micromamba /bin/micromamba /usr/local/bin/
ENV PATH=$PATH:/opt/node/bin LC_ALL=C.UTF-8 FERRIC_OTP_DIR=/opt/otp
WORKDIR /src
COPY scripts/lib/setup scripts/lib/environment.sh scripts/lib/skips.sh scripts/lib/libraries \
    scripts/lib/otp scripts/lib/
COPY scripts/lib/hex scripts/lib/hex
# A supported Erlang/OTP and a current Cowboy, rather than Debian's.
RUN scripts/lib/setup --no-erlang patchelf && scripts/lib/otp

FROM toolchain AS volumes
COPY native/volumes/src/main.rs .
RUN rustc --edition 2024 -O -C panic=abort -C strip=symbols -o /claim-volume main.rs \
    && chmod 4755 /claim-volume

FROM toolchain AS build
COPY . .
# The commit that the server reports. The build context has no .git.
ARG FERRIC_COMMIT
# A release does without the dashboard if that cannot be built; an image does not.
RUN scripts/package --directory /opt/ferricstore \
    && test -f /opt/ferricstore/lib/ferricstore-*/priv/dashboard/app.js \
    && chmod -R a+rX /opt/ferricstore \
    && rm -rf target

FROM docker.io/library/debian:bookworm-slim
LABEL org.opencontainers.image.title=FerricStore \
      org.opencontainers.image.description="A durable, Redis-compatible data store" \
      org.opencontainers.image.licenses=Apache-2.0
# Any user may write to these, and so to a new volume or tmpfs, which inherits the mode.
RUN useradd --uid 10001 --user-group --no-log-init --home-dir /tmp --shell /usr/sbin/nologin ferricstore \
    && install -d -m 1777 -o ferricstore -g ferricstore /data /backups /secrets
COPY --from=volumes /claim-volume /usr/local/libexec/
COPY deploy/image/ /usr/local/bin/
RUN chmod 755 /usr/local/bin/*
COPY --from=build /etc/ssl/certs/ca-certificates.crt /etc/ssl/certs/
COPY --from=build /usr/share/doc/ca-certificates/copyright /usr/share/doc/ca-certificates/
COPY --from=build /opt/ferricstore /opt/ferricstore
ENV PATH=/opt/ferricstore/bin:/usr/local/bin:/usr/sbin:/usr/bin RELEASE_TMP=/tmp/ferricstore
# As numbers, so that Kubernetes can tell that it is not root.
USER 10001:10001
VOLUME /data
EXPOSE 6379 6380
HEALTHCHECK --interval=5s --timeout=6s --start-period=5m CMD ["ferricstore", "health"]
STOPSIGNAL SIGTERM
ENTRYPOINT ["entrypoint"]
CMD ["start"]
