FROM base:1
COPY start.sh /app/
RUN sh -n /app/start.sh
CMD ["sh", "/app/start.sh"]
