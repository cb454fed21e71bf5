from django.db import models


class Order(models.Model):
    item = models.TextField(unique=True)
    created_at = models.DateTimeField(auto_now_add=True)
    shipped_at = models.DateTimeField(null=True, db_index=True)
    note = models.TextField(null=True)
