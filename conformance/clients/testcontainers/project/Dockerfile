FROM busybox AS page
ARG BUILDER
RUN echo "built by $BUILDER" > /index.html

FROM busybox
COPY --from=page /index.html /www/
EXPOSE 80
CMD ["httpd", "-f", "-h", "/www"]
