# The classic builder rejects this file.
FROM busybox
RUN --mount=type=cache,target=/cache echo "built by BuildKit" > /www/index.html
COPY --chmod=600 compose.yaml /
CMD ["httpd", "-f", "-h", "/www"]
