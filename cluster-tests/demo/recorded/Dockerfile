FROM base:1
WORKDIR /app
COPY migrate.sh .
COPY index.html /www/
RUN gzip -k /www/index.html
CMD ["httpd", "-f", "-p", "80", "-h", "/www"]
