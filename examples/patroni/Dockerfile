FROM postgres:15-bookworm
RUN apt-get update \
 && apt-get install -y --no-install-recommends python3-pip \
 && rm -rf /var/lib/apt/lists/*
COPY requirements.txt /tmp/
RUN pip install --no-cache-dir --break-system-packages -r /tmp/requirements.txt
COPY entrypoint.sh /entrypoint.sh
ENV PATRONICTL_CONFIG_FILE=/etc/patroni.yml
USER postgres
ENTRYPOINT ["/bin/sh", "/entrypoint.sh"]
CMD ["patroni", "/etc/patroni.yml"]
STOPSIGNAL SIGTERM
