FROM busybox
RUN touch /built
