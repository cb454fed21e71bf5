FROM debian:12-slim
RUN apt-get update \
 && apt-get install -y --no-install-recommends gunicorn python3-django python3-psycopg2 \
 && rm -rf /var/lib/apt/lists/*
ENV PYTHONUNBUFFERED=1 DJANGO_SETTINGS_MODULE=shop.settings
WORKDIR /app
COPY manage.py .
COPY shop shop
USER nobody
CMD ["gunicorn", "--bind", "0.0.0.0:8000", "--workers", "2", "--preload", "shop.wsgi"]
