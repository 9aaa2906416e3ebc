# Build it at the top of the repository: docker build -f neblo-app/packaging/Dockerfile -t neblo .
FROM rust:1-slim-bookworm AS build
WORKDIR /source
COPY . .
RUN cargo install --path neblo-app --locked --root /usr/local && neblo-app/packaging/notices >/notices.txt

FROM debian:bookworm-slim
RUN useradd --uid 1000 --user-group --home-dir /data neblo && install -d -m 700 -o neblo -g neblo /data
COPY --from=build /usr/local/bin/neblo /usr/local/bin/neblo
COPY --from=build /notices.txt /usr/local/share/doc/neblo/
USER neblo
ENV NEBLO_DATA_DIR=/data/node
VOLUME /data
WORKDIR /data
ENTRYPOINT ["neblo"]
# It needs a circle from `join` or `new`. For an open network, run it with -e NEBLO_OPEN=1.
CMD ["up"]
