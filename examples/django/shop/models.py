from django.db import models


class Order(models.Model):
    item = models.TextField()
    created_at = models.DateTimeField(auto_now_add=True)
    shipped_at = models.DateTimeField(null=True, db_index=True)
